// A machine that systemd switches off while programs of it run elsewhere.
import { execFileSync } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const SIGTERM = 128 + 15;

/** How a deputy ends that the first process, a program of this name, sends a SIGTERM and then, late, a SIGKILL. */
function deputyExitCode(name: string): number {
  const initPath = join(scratch.path, name);
  const deputy = join(__dirname, '../../native/build/krg-deputy');
  copyFileSync('/bin/bash', initPath);
  const script = `KRG_DEPUTY=65601 KRG_CHANNELS= KRG_ADDRESS=krg-test-${process.pid} ${deputy} & deputy=$!
    until grep -q '^SigBlk:.*fffffff' /proc/$deputy/status; do :; done
    kill $deputy; (sleep 1; kill -9 $deputy) & wait $deputy; echo $?`;
  return Number(
    execFileSync('unshare', ['--pid', '--fork', '--mount-proc', initPath, '-c', script], {
      encoding: 'latin1',
      stdio: ['ignore', 'pipe', 'ignore'],
    }),
  );
}

test('what a program has left at home does not hold up the shutdown, and no other SIGTERM ends it', () => {
  expect([deputyExitCode('systemd-shutdown'), deputyExitCode('systemd')]).toEqual([SIGTERM, 128 + 9]);
});
