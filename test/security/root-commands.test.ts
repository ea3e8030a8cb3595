// Tests that a local user cannot redirect or take over the commands and scripts that root runs. Needs no lab.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { portConflictReason } from '../../agent/cluster/netboot/prerequisites';
import { privateDirectory } from '../../scripts/jest/private-directory.cjs';
import { ATTACKER } from '../helpers/attacker';
import { refusalLike } from '../helpers/refusal-matchers';
import { scratchDirectory } from '../helpers/scratch';

// On some systems the group syslog can write /var/log. Root's krgadm must not follow a link that is planted there.
describe('the maintenance log', () => {
  const MODULE = join(__dirname, '../../dist/cli/standalone/krgadm/durable-terminal');
  const HANG_UP = `require(process.argv[1]).withDurableTerminal({}, async () => process.emit('SIGHUP'))`;

  test.each([
    ['writes its log', 'ln', expect.stringContaining('terminal disconnected') as string],
    ['does not follow a symbolic link at its log', 'ln -s', ''],
  ])('after a hangup, krgadm %s', (_, link, expected) => {
    const script = `mount -t tmpfs none /var/log; cd /var/log; : >target; ${link} target krgadm.log; "$@"; cat target`;
    const { status, stdout } = spawnSync(
      'unshare',
      ['--mount', 'sh', '-ec', script, 'sh', process.execPath, '-e', HANG_UP, MODULE],
      { encoding: 'utf8' },
    );
    expect({ status, stdout }).toEqual({ status: 0, stdout: expected });
  });
});

// Tests that root's `krgadm uninstall` deletes nothing outside a directory whose entries a user replaces meanwhile,
// and that the agent follows no link when it creates such a directory.
describe('uninstallation', () => {
  // Exchanges a large directory with a link to the target as soon as the removal of its entries begins.
  const ATTACK = `import ctypes, os, sys
IN_DELETE, AT_FDCWD, RENAME_EXCHANGE = 0x200, -100, 2
libc = ctypes.CDLL(None); os.mkdir('directory'); os.symlink(sys.argv[1], 'link')
for name in [*range(3000), 'secret']: os.mknod(f'directory/{name}')
events = libc.inotify_init(); libc.inotify_add_watch(events, b'directory', IN_DELETE); print(flush=True)
os.read(events, 999); libc.renameat2(AT_FDCWD, b'directory', AT_FDCWD, b'link', RENAME_EXCHANGE)`;

  test("follows no link that replaces a directory among a user's deleted files", async () => {
    const scratch = scratchDirectory();
    const inRoot = (path: string): string => join(scratch.path, path);
    try {
      for (const path of ['target/secret', 'var/lib/krg', 'var/lib/krg-deleted/1000'])
        mkdirSync(inRoot(path), { recursive: true });
      writeFileSync(inRoot('var/lib/krg/installed.json'), '{"files":[],"folders":[]}');
      const attacker = spawn('python3', ['-c', ATTACK, inRoot('target')], {
        cwd: inRoot('var/lib/krg-deleted/1000'),
        timeout: 30_000,
      });
      await once(attacker.stdout, 'data');
      spawnSync(join(__dirname, '../../bin/krgadm'), ['uninstall', '--root', scratch.path]);
      expect(await once(attacker, 'exit')).toEqual([0, null]);
      expect(existsSync(inRoot('target/secret'))).toBe(true);
    } finally {
      scratch.remove();
    }
  });

  test.each([
    'mkdir krg-deleted; ln -s ../target krg-deleted/0',
    'ln -s target krg-deleted',
    'mkdir krg-deleted; mv target krg-deleted/0; ln -s krg-deleted/0 target',
  ])("does not adopt a user's directory for root's deleted files after: %s", (attack) => {
    const module = join(__dirname, '../../dist/agent/platform/criu/ghost-directory');
    const script = `mount -t tmpfs none /var/lib; cd /var/lib; install -d -m 700 -o 1000 target; ${attack}
    "$0" -e 'require(process.argv[1]).makeGhostDirectory("root")' "$1" || stat -Lc '%u %a' target`;
    const result = spawnSync('unshare', ['--mount', 'sh', '-ec', script, process.execPath, module], {
      encoding: 'utf8',
    });
    expect(result).toMatchObject({
      stdout: '1000 700\n',
      stderr: expect.stringContaining('makeGhostDirectory') as string,
    });
  });
});

// Tests that the scripts of a checkout, which root runs, execute no code from a directory in /tmp that another user
// has created.
describe('caches in /tmp', () => {
  const ROOT = join(__dirname, '../..');
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  /** Runs a shell script in the checkout, with an environment that does not disable the compile cache. */
  function runWithTmpdir(directory: string, script: string): string {
    mkdirSync(directory, { recursive: true });
    const env = { PATH: process.env.PATH, HOME: directory, TMPDIR: directory };
    return spawnSync('bash', ['-c', script], { cwd: ROOT, env, encoding: 'utf8' }).stderr;
  }

  test('npm uses no compile cache below a setup script', () => {
    const usesCache = (name: string, script: string): boolean => {
      runWithTmpdir(join(scratch.path, name), script);
      return existsSync(join(scratch.path, name, 'node-compile-cache'));
    };
    expect(usesCache('plain', 'npm --version')).toBe(true);
    expect(usesCache('setup', '. scripts/lib/report.sh; npm --version')).toBe(false);
  });

  test('Jest does not start with a cache that another user has created', () => {
    const directory = join(scratch.path, 'planted');
    mkdirSync(join(directory, 'krg-jest-0'), { recursive: true });
    chownSync(join(directory, 'krg-jest-0'), ATTACKER, ATTACKER);
    expect(runWithTmpdir(directory, 'node_modules/.bin/jest --listTests')).toContain(
      'another user could change',
    );
  });

  test('a symbolic link is no private directory', () => {
    symlinkSync(privateDirectory('real', scratch.path), join(scratch.path, 'link-0'));
    expect(() => privateDirectory('link', scratch.path)).toThrow('another user could change');
  });
});

// Tests that a SIGUSR1 before krg's first statement cannot open Node.js's debugger. A confined service with UID 0
// may signal root's processes, and could run code in them through the debugger.
describe("Node.js's debugger", () => {
  const BIN = join(__dirname, '../../bin');
  const scratch = scratchDirectory();
  const preload = join(scratch.path, 'open-debugger.cjs');
  const env = { ...process.env, NODE_OPTIONS: `--require=${preload} --inspect-port=0` };

  beforeAll(() => {
    // Without arguments, open() listens on the same address as SIGUSR1 does.
    const script = `const inspector = require('node:inspector');
    try { inspector.open(); } catch {}
    console.error('debugger:', inspector.url() ?? 'closed');
    process.exit(1);`;
    writeFileSync(preload, script);
  });
  afterAll(() => scratch.remove());

  test('no command can open the debugger', () => {
    const results = readdirSync(BIN).flatMap((name) => {
      const { stderr } = spawnSync(join(BIN, name), ['--help'], { env, encoding: 'utf8' });
      return (stderr.match(/^debugger: .*/m) ?? []).map((line) => `${name} ${line}`);
    });
    expect(results).toEqual(expect.arrayContaining(['krgd debugger: closed', 'krgadm debugger: closed']));
    expect(results.filter((line) => !line.endsWith('closed'))).toEqual([]);
  }, 60_000);

  test('no Node.js process below a setup or image script can open the debugger', () => {
    const script = `. ${join(BIN, '../scripts/lib/report.sh')}; sh -c 'node -e 0'`;
    expect(spawnSync('bash', ['-c', script], { env, encoding: 'utf8' }).stderr).toMatch(
      /^debugger: closed$/m,
    );
  });
});

// Tests the port check of `krgadm netboot start` against process names that a local user has chosen. ss(8)
// prints these names without escaping them.
describe('the port check of netboot', () => {
  const bootInterface = { interface: 'eth0', address: '10.0.0.2', cidr: '10.0.0.2/24', mac: '' };
  const socketLine = (port: number, name: string, otherHolders = ''): string =>
    `udp UNCONN 0 0 0.0.0.0:${port} 0.0.0.0:* users:(("${name}",pid=7,fd=3)${otherHolders})\n`;

  test('a process name with a line break does not stall the agent', () => {
    const sockets = socketLine(5555, '\na b', ',("%",pid=8,fd=4)'.repeat(50_000)) + socketLine(67, 'dhcpd');
    const check = (): unknown => portConflictReason(sockets, bootInterface, [67]);
    // Unlike the test's own timeout, this timeout interrupts a regular expression.
    expect(runInNewContext('check()', { check }, { timeout: 30_000 })).toEqual(
      refusalLike('netboot-port-in-use', 67, 'dhcpd (PID 7)'),
    );
  });

  test("a process name does not send control characters to root's terminal", () => {
    expect(portConflictReason(socketLine(4011, '\x1b[2J'), bootInterface, [4011])).toEqual(
      refusalLike('netboot-port-in-use', 4011, '?[2J (PID 7)'),
    );
  });
});
