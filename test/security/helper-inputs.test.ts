// Tests that krg's C helpers trust no peer, message or object that a local process has chosen. Needs no lab.
import { type ChildProcessWithoutNullStreams, execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { UserFiles } from '../../agent/platform/native/user-files';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { clusterPort, NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { probeArguments } from '../helpers/confinement-probe';
import { eventually } from '../helpers/eventually';
import { compileWithNative } from '../helpers/native-fixture';
import { SandboxEndpoint } from '../helpers/sandbox';
import { scratchDirectory } from '../helpers/scratch';
import { commandInput, rootProcess, USER_FILES } from '../helpers/user-files';

// Security tests in which a user hands one of krg's C programs an object that the program does not expect: a
// socket of another network, a leased file, a reused PID or another session's terminal.
describe('unexpected objects', () => {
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
});

// Tests that the C programs that take a user's credentials from the agent never fall back to root.
describe('missing credentials', () => {
  const USER = { uid: 100, gid: 101 };
  const ENCODED_USER = encodeControl('User', USER);
  const UNUSED_FIELD = 15 << 3;

  describe.each([
    ['krg-homefs', 'HomefsListen'],
    ['krg-netproxy', 'NetproxyListen'],
  ] as const)('%s', (program, message) => {
    async function listen(uid: number, corrupt?: (payload: Buffer) => void): Promise<void> {
      const transport = { endpoints: (await clusterPort()).endpoints, token: randomBytes(32) };
      const user = { ...USER, uid };
      const payload = encodeControl(message, { transport, user });
      corrupt?.(payload);
      const home = await SandboxEndpoint.start('home', program);
      await home.request(FRAME.listen, payload, FRAME.listening).finally(() => home.end());
    }

    test('rejects a user without an ID', async () => {
      const hideUid = (payload: Buffer): void =>
        void (payload[payload.lastIndexOf(ENCODED_USER)] = UNUSED_FIELD);
      await expect(listen(USER.uid, hideUid)).rejects.toThrow('lacks a required field');
    });

    test('rejects the user ID that setresuid(2) ignores', async () => {
      await expect(listen(2 ** 32 - 1)).rejects.toThrow('invalid user or group ID');
    });
  });
});

// Tests that root's socket queries accept replies only from the kernel. The owner of a network namespace can send
// to any netlink socket in that namespace.
describe('netlink replies', () => {
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  test('rejects a forged sock_diag reply in a listing, a query and a lookup', () => {
    const program = compileWithNative(scratch.path, 'forge-netlink', ['shared.a']);
    expect(execFileSync('unshare', ['--net', program], { encoding: 'utf8' })).toBe('rejected\n'.repeat(3));
  });
});

// Tests that a compromised helper cannot fill the descriptor table of the root helper that receives its messages.
describe('surplus descriptors', () => {
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  test('receives only the first of two descriptors in a message', () => {
    const program = join(scratch.path, 'surplus-descriptor');
    const sources = ['test/fixtures/surplus-descriptor.c', 'native/base/io/passed-descriptor.c'];
    execFileSync('gcc', ['-D_GNU_SOURCE', '-Inative', '-o', program, ...sources], {
      cwd: join(__dirname, '../..'),
    });
    expect(execFileSync(program, { encoding: 'utf8' })).toBe('1\n');
  });
});

// Tests that a user cannot make the agent misread the replies of krg-user-files. One helper serves the queries of
// all users, and its results contain text that users choose, so a lost frame boundary would let a user forge
// results.
describe('the replies of krg-user-files', () => {
  const user = { uid: 51_000, gid: 51_000, groups: [] };
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  const inotify = { process: rootProcess(process.pid), fd: 0 };

  test.each([
    [
      'watched files',
      encodeFrame(FRAME.queryWatches, encodeControl('WatchesQuery', { inotify, homefsUser: user })),
    ],
    ['paths', encodeFrame(FRAME.queryPaths, encodeControl('PathsQuery', { user, root: '/', paths: ['/'] }))],
  ])("exits if the user kills the helper's child during a query of %s", (_, input) => {
    const killChild = ['-f', '-o', '/dev/null', '-e', 'inject=setresuid:signal=KILL'];
    const { status, stdout, stderr } = spawnSync('strace', [...killChild, USER_FILES, 'serve'], {
      input,
      env: { ...process.env, ASAN_OPTIONS: 'detect_leaks=0' }, // the leak check uses ptrace itself
    });
    expect([status, stdout.length, stderr.toString()]).toEqual([
      1,
      0,
      expect.stringContaining('interrupted'),
    ]);
  });

  test('accepts only the end frame as the end of a query', async () => {
    // A result of 4 bytes that was cut after its length, followed by the end frame.
    const script = String.raw`printf '\4\0\0\0\1\0\0\0\227'; exec sleep 60`;
    writeFileSync(join(scratch.path, 'krg-user-files'), `#!/bin/sh\nhead -c 1 >/dev/null; ${script}`, {
      mode: 0o755,
    });
    const files = new UserFiles(scratch.path);
    await expect(files.watchedFiles({ inotify })).rejects.toThrow('invalid frame');
    files.close();
  });
});

// Tests that a service with UID 0 and no capabilities can neither control krg's C helpers through their
// abstract sockets, nor take a helper's place. Such a service sees every address in /proc/net/unix.
describe('control sockets', () => {
  const scratch = scratchDirectory();
  const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
  const services: ChildProcessWithoutNullStreams[] = [];

  afterAll(() => {
    services.forEach((service) => service.kill());
    sockets.close();
    scratch.remove();
  });

  /** Runs Python code as UID 0 without capabilities, with a socket `s` and the abstract address `address`. */
  function startService(address: string, code: string): ChildProcessWithoutNullStreams {
    const script = `import contextlib, os, socket, sys
with contextlib.suppress(PermissionError): os.setegid(${CONTROL_GID})
s, address = socket.socket(socket.AF_UNIX), chr(0) + sys.argv[1]
${code}`;
    const confine = ['--bounding-set=-all', '--inh-caps=-all'];
    const service = spawn('setpriv', [...confine, 'python3', '-uc', script, address]);
    services.push(service);
    return service;
  }

  test.each([
    ['krg-pages', 'serve'],
    ['krg-pages', 'fetch'],
    ['krg-homefs', 'home'],
    ['krg-netproxy', 'home'],
  ] as const)('%s %s ignores a SHUTDOWN from UID 0 without capabilities', async (program, role) => {
    const id = `${program}-${role}-${process.pid}`;
    const address = sockets.address('pages-serve', id);
    spawnSync(join(NATIVE_DIRECTORY, program), [role, id], {
      env: { KRG_ADDRESS: address },
      stdio: 'ignore',
    });
    const attack = `s.connect(address)
with contextlib.suppress(ConnectionError):
    s.send(bytes([1, 0, 0, 0, ${FRAME.shutdown}]))
    while s.recv(99): pass`;
    expect(await once(startService(address, attack), 'exit')).toEqual([0, null]);
    const link = await sockets.open('pages-serve', id, { tries: 1 });
    link.send(FRAME.shutdown);
    await once(link, 'close');
  });

  test('neither the agent nor a helper mistakes UID 0 without capabilities for a helper', async () => {
    const address = sockets.address('shim', 'squatted');
    await once(
      startService(address, 's.bind(address); s.listen(); print(); sys.stdin.read()').stdout,
      'data',
    );
    await expect(sockets.open('shim', 'squatted', { tries: 1 })).rejects.toThrow('is not listening');
    const input = commandInput('forward', { from: address, to: address, treePid: 1 });
    const handOver = spawnSync(USER_FILES, ['forward'], { input });
    expect(String(handOver.stderr)).toContain('cannot connect to the network proxy: Connection refused');
  });
});

// Tests that a confined service with UID 0 and no capabilities cannot reach the node's files through /proc/PID/root
// of a helper that keeps UID 0 and drops its capabilities.
describe('links in /proc', () => {
  const NATIVE = join(__dirname, '../../native/build');

  const readProc = (pid: number | undefined, name: string): string =>
    readFileSync(`/proc/${pid}/${name}`, 'latin1');
  const capabilitiesOf = (pid: number | undefined): string | undefined =>
    /^CapPrm:\t(.*)$/m.exec(readProc(pid, 'status'))?.[1];

  test('a helper without capabilities hides its root directory', async () => {
    const helper = spawn(join(NATIVE, 'krg-criu-worker'), [
      '--user',
      'root',
      '--',
      'sh',
      '-c',
      'exec sleep 60',
    ]);
    try {
      await eventually(
        () => Promise.resolve(capabilitiesOf(helper.pid)),
        (capabilities) => Number(capabilities) === 0,
        30_000,
      );
      const service = ['--bounding-set=-all', '--inh-caps=-all', 'ls', `/proc/${helper.pid}/root/etc`];
      expect(spawnSync('setpriv', service, { encoding: 'utf8' }).stderr).toMatch(/Permission denied/);
    } finally {
      helper.stdin.end();
    }
  });

  // The outsider is the process against which krg-confinement tests a thread's ptrace access, and must be dumpable.
  // The outsider remains a zombie while the helper waits for the probed thread, which is blocked
  // in vfork and so cannot stop.
  test("the outsider of the Landlock probe keeps the capabilities of root's process", async () => {
    const program = `import ctypes
libc = ctypes.CDLL(None)
if libc.syscall(56, 0x4000 | 17, 0, 0, 0, 0) == 0: print(flush=True); libc.getchar()`; // CLONE_VFORK | SIGCHLD
    const probed = spawn('/usr/bin/python3', ['-c', program]);
    await once(probed.stdout, 'data');
    const helper = spawn(join(NATIVE, 'krg-confinement'), probeArguments('landlock', probed.pid));
    try {
      const findOutsider = (): number => Number(readProc(helper.pid, `task/${helper.pid}/children`));
      await eventually(
        () => Promise.resolve(findOutsider()),
        (pid) => pid > 0 && readProc(pid, 'status').includes('zombie'),
        30_000,
      );
      expect(capabilitiesOf(findOutsider())).toBe(capabilitiesOf(probed.pid));
    } finally {
      probed.stdin.end();
    }
  });

  test("the outsider of a service without capabilities does not lead to the node's root directory", () => {
    // A tracer holds the outsider at its exit, so that the service need not win a race.
    const program = `import ctypes, os, subprocess, sys
libc = ctypes.CDLL(None)
TRACEME, CONT, SETOPTIONS, TRACE_FORK_AND_EXIT, EVENT_EXIT = 0, 7, 0x4200, 0x42, 6
service = subprocess.Popen(["setpriv", "--bounding-set=-all", "sh", "-c", "echo; read pid; ls -a /proc/$pid/root/ /proc/$pid/cwd/.."], stdin=-1, stdout=-1)
service.stdout.readline()
start_ticks = open(f"/proc/{service.pid}/stat").read().split()[21]
helper = subprocess.Popen([sys.argv[1], "landlock", f"{service.pid}@{start_ticks}/0", str(service.pid)], preexec_fn=lambda: libc.ptrace(TRACEME, 0, 0, 0))
while (stop := os.wait())[1] >> 16 != EVENT_EXIT:
    libc.ptrace(SETOPTIONS, stop[0], 0, TRACE_FORK_AND_EXIT)
    libc.ptrace(CONT, stop[0], 0, 0)
print(*(name for name in service.communicate(b"%d\\n" % stop[0])[0].decode().split() if name[0] != "/"))
helper.kill()`;
    const args = ['-c', program, join(NATIVE, 'krg-confinement')];
    expect(spawnSync('/usr/bin/python3', args, { encoding: 'utf8' }).stdout).toBe('. .. . ..\n');
  });
});
