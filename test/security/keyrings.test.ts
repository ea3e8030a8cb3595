// Security tests for the agent's session keyring, whose possessor can read root's keys and plant keys for other
// users' helpers. Needs no lab.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { encodeRequest } from '../../agent/platform/linux/helper-calls';
import { ATTACKER } from '../helpers/attacker';
import { NATIVE_DIRECTORY } from '../helpers/lone-shim';
import { commandInput, rootProcess } from '../helpers/user-files';

// keyctl(KEYCTL_GET_KEYRING_ID, KEY_SPEC_SESSION_KEYRING)
const PRINT_KEYRING = 'print STDERR "keyring ", syscall(250, 0, -3, 0), "\\n";';
// keyctl(KEYCTL_JOIN_SESSION_KEYRING, NULL), as systemd or a login does for the agent
const AS_AGENT = `syscall(250, 1, 0); ${PRINT_KEYRING} exec @ARGV`;

test("a user's dumping CRIU does not possess the agent's session keyring", async () => {
  const worker = spawn('perl', [
    ...['-e', AS_AGENT, join(NATIVE_DIRECTORY, 'krg-criu-worker'), '--user', `${ATTACKER}:${ATTACKER}:0:`],
    ...['--freezer', new Cgroups().pathOf(process.pid) ?? '', '--', 'perl', '-e', PRINT_KEYRING],
  ]);
  let output = '';
  worker.stderr.on('data', (data: Buffer) => (output += data.toString()));
  await once(worker, 'close');
  expect(new Set(output.match(/^keyring \d+$/gm)).size).toBe(2);
});

describe("krg-user-files leaves the agent's session keyring before it becomes a user", () => {
  const user = { uid: ATTACKER, gid: ATTACKER, groups: [] };
  const paths = encodeControl('PathsQuery', { user, root: '/', paths: ['/'] });

  test.each([
    [
      'to prefetch files',
      ['prefetch'],
      encodeRequest('PrefetchTarget', { sandboxHolder: rootProcess(process.pid), ...user }),
    ],
    [
      'to truncate a file',
      ['truncate'],
      commandInput('truncate', { user, path: '/nonexistent', inode: 1, sizeBytes: 0 }),
    ],
    ['to look up a path', ['serve'], encodeFrame(FRAME.queryPaths, paths)],
  ])('%s', (_name, args, input) => {
    const { stderr } = spawnSync(
      'strace',
      ['-fq', '-e', 'keyctl,setresuid', join(NATIVE_DIRECTORY, 'krg-user-files'), ...args],
      {
        input,
        env: { ...process.env, ASAN_OPTIONS: 'detect_leaks=0' }, // the leak check uses ptrace itself
      },
    );
    expect(stderr.toString()).toMatch(/keyctl\(KEYCTL_JOIN_SESSION_KEYRING, NULL\) += \d+\n.*setresuid/);
  });
});

test.each(['home ID', 'export'])(
  "krg-homefs %s leaves the agent's session keyring before its first request",
  (mode) => {
    const command = [join(NATIVE_DIRECTORY, 'krg-homefs'), ...mode.split(' ')];
    const { stderr } = spawnSync('strace', ['-q', '-e', 'keyctl', ...command], { input: '' });
    expect(stderr.toString()).toMatch(/^keyctl\(KEYCTL_JOIN_SESSION_KEYRING, NULL\) += \d+\n/);
  },
);
