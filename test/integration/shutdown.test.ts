// Tests the deputy, the relay that replaces a migrated process on its home node, when systemd shuts the home
// node down. During a shutdown, PID 1 is the program systemd-shutdown.
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const SIGTERM = 128 + 15;

/**
 * Starts a deputy in a new PID namespace whose PID 1 is called `name`. PID 1 sends SIGTERM, and SIGKILL
 * follows once the deputy has read the SIGTERM and sleeps again.
 *
 * @returns the deputy's exit status as the shell reports it (128 + the signal number)
 */
function deputyExitCode(name: string): number {
  const initPath = join(scratch.path, name);
  const deputy = join(__dirname, '../../native/build/krg-deputy');
  copyFileSync('/bin/bash', initPath);
  const plan = encodeDeputyPlan({ pid: 65601 });
  const script = `KRG_DEPUTY_PLAN=${plan} KRG_ADDRESS=krg-test-${process.pid} ${deputy} & deputy=$!
    until grep -q '^SigBlk:.*fffffff' /proc/$deputy/status; do :; done
    kill $deputy
    while grep -q '^ShdPnd:.*4000$' /proc/$deputy/status || grep -q '^State:.[RD]' /proc/$deputy/status; do :; done
    kill -9 $deputy; wait $deputy; echo $?`;
  return Number(
    execFileSync('unshare', ['--pid', '--fork', '--mount-proc', initPath, '-c', script], {
      encoding: 'latin1',
      stdio: ['ignore', 'pipe', 'ignore'],
    }),
  );
}

test('a deputy exits on the SIGTERM of systemd-shutdown, but not on another SIGTERM', () => {
  expect([deputyExitCode('systemd-shutdown'), deputyExitCode('systemd')]).toEqual([SIGTERM, 128 + 9]);
});
