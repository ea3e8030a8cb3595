// Security tests in which a user hands one of krg's C programs an object that the program does not expect: a
// socket of another network, a leased file, a reused PID or another session's terminal. Needs no lab.
import { execFileSync } from 'node:child_process';
import { constants } from 'node:os';
import { join } from 'node:path';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { scratchDirectory } from '../helpers/scratch';

const NAMESPACES = ['--mount', '--pid', '--net', '--fork', '--kill-child', '--mount-proc'];
const FIXTURE = join(__dirname, '../fixtures/abuse-helpers.py');

function attack(name: string, ...parameters: string[]): unknown {
  const scratch = scratchDirectory();
  try {
    const args = [...NAMESPACES, 'python3', FIXTURE, NATIVE_DIRECTORY, name, ...parameters];
    const options = { cwd: scratch.path, stdio: 'pipe', timeout: 100_000, killSignal: 'SIGKILL' } as const;
    return JSON.parse(execFileSync('unshare', args, options).toString());
  } finally {
    scratch.remove();
  }
}

test('gives no repair mode or privileged port to a socket outside the sandbox, and never leaves repair mode on', () => {
  const untouched = [expect.stringContaining("does not belong to the sandbox's network"), 0, 0];
  expect(attack('connect')).toEqual({
    foreign: [untouched, untouched, untouched],
    failed: [expect.stringContaining('cannot bind to 192.0.2.1'), 0, 0],
  });
});

test("resets a restarted program's connections without a privilege", () => {
  expect(attack('reset')).toEqual(Array(3).fill(['ECONNRESET', true]));
});

test('krg-exec-watch does not wait for the holder of a file lease', () => {
  expect(attack('lease')).toEqual({ nextStatus: 0, helperEnd: 'SIGTERM' });
});

test('krg-exec-watch does not trace a later holder of the PID', () => {
  expect(attack('reuse_pid')).toMatch(/^cannot trace process \d+: No such process$/);
});

test("krg-restart leaves another session's terminal alone after the caller's terminal has hung up", () => {
  expect(attack('terminal')).toBe(true);
});

test('krg-restart does not make a write-only terminal readable through /dev/tty', () => {
  expect(attack('write_only_terminal')).toEqual(['opened=yes.', 'opened=no.']);
});

test('krg-locks runs only lock commands for the file server', () => {
  const plan = encodeDeputyPlan({ pid: 5, lockedFds: [100] });
  expect(attack('locks', plan)).toEqual([0, 0, constants.errno.EINVAL, constants.errno.EINVAL]);
});
