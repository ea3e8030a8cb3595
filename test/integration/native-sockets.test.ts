// Tests the Unix sockets between the agent and krg's C helpers. Any user can bind an abstract socket name, so
// the agent checks the peer's credentials with the kernel and sends nothing to an impostor.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { PagesLink } from '../../agent/platform/native/pages-link';
import { CONTROL_GID, uncheckedCaller } from '../../agent/platform/native/peer-credentials';
import { SocketListener } from '../../agent/platform/native/socket-listener';
import { ATTACKER } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/migration';

const nativeDirectory = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
const sockets = new NativeSockets(nativeDirectory, scratch.path);
const SQUAT_SCRIPT = `import socket, sys
s = socket.socket(socket.AF_UNIX)
s.bind(chr(0) + sys.argv[1])
s.listen()
print(flush=True)
while True:
    c = s.accept()[0]
    print(c.recv(99), flush=True)`;
const squatters: ChildProcess[] = [];

afterAll(() => {
  squatters.forEach((squatter) => squatter.kill());
  sockets.close();
  scratch.remove();
});

/** Starts a process, as `uid`, that listens on an abstract socket address and prints the data it receives. */
async function squat(address: string, uid: number): Promise<ChildProcess> {
  const squatter = spawn('python3', ['-c', SQUAT_SCRIPT, address], {
    uid,
    gid: uid === 0 ? CONTROL_GID : uid,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  squatters.push(squatter);
  await once(squatter.stdout as never, 'data');
  return squatter;
}

const nextReceived = async (squatter: ChildProcess): Promise<string> =>
  String((await once(squatter.stdout as never, 'data'))[0]).trim();

test('sends nothing to an ordinary user who listens at the address of a root helper, but talks to root', async () => {
  const user = await squat(sockets.address('shim', '1'), ATTACKER);
  const userReceived = nextReceived(user);
  await expect(sockets.open('shim', '1', { tries: 1 })).rejects.toThrow('krg-shim for 1 is not listening');
  expect(await userReceived).toBe("b''");
  const root = await squat(sockets.address('shim', '2'), 0);
  const rootReceived = nextReceived(root);
  (await sockets.open('shim', '2')).send(FRAME.link);
  expect(await rootReceived).toBe(String.raw`b'\x01\x00\x00\x00 '`);
});

test('accepts a deputy only if the listening process has the expected PID', async () => {
  const deputy = await squat(sockets.address('deputy', '1'), ATTACKER);
  await expect(sockets.open('deputy', '1', { tries: 1, outerPid: process.pid })).rejects.toThrow('listen');
  (await sockets.open('deputy', '1', { tries: 1, outerPid: deputy.pid })).close();
});

test('finds helpers after the agent or krg-listener restarts, and uses different addresses per directory', async () => {
  const other = scratchDirectory();
  const next = new NativeSockets(nativeDirectory, scratch.path);
  const root = await squat(sockets.address('shim', '3'), 0);
  (await next.open('shim', '3')).close();
  next.close();
  (await next.open('shim', '3')).close();
  next.close();
  root.kill();
  expect(new NativeSockets(nativeDirectory, other.path).address('shim', '3')).not.toBe(
    next.address('shim', '3'),
  );
  other.remove();
});

test('does not mistake a failure of krg-listener for the exit of a helper', async () => {
  await squat(sockets.address('pages-fetch', '4'), 0);
  // The real connect() takes several seconds to reach this error.
  const connecting = jest.spyOn(sockets as unknown as { connect: () => Promise<unknown> }, 'connect');
  connecting.mockRejectedValueOnce(new Error('krg-listener is not responding'));
  const pages = await PagesLink.find({ nativeSockets: sockets }, 'fetch', '4');
  connecting.mockRestore();
  expect(pages).toBeDefined();
  pages?.detach();
  expect(await PagesLink.find({ nativeSockets: sockets }, 'fetch', '5')).toBeUndefined();
});

const FLOOD_SCRIPT = `import socket, sys, threading
def connect():
    while True:
        with socket.socket(socket.AF_UNIX) as s: s.connect(sys.argv[1])
for _ in range(20): threading.Thread(target=connect, daemon=True).start()
print(flush=True)
sys.stdin.read()`;

test('keeps serving one socket while a client floods another socket with connections', async () => {
  const end = (socket: Socket): void => void socket.destroy();
  const paths = ['one', 'next'].map((name) => join(scratch.path, name));
  const endpoints = paths.map((path) => ({ path, service: { serve: end, refuse: end, deny: end } }));
  const listener = new SocketListener(
    nativeDirectory,
    endpoints,
    { identify: uncheckedCaller, whyNotListed: () => Promise.resolve(undefined) },
    console as never,
  );
  await listener.open();
  const flooder = spawn('python3', ['-c', FLOOD_SCRIPT, paths[0] ?? ''], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  await once(flooder.stdout, 'data');
  for (let attempt = 0; attempt < 20; attempt++) await once(connect(paths[1] ?? '').resume(), 'close');
  flooder.kill();
  listener.close();
});

// The last close of a socket with SO_LINGER blocks for as long as the socket's creator chooses, even if the
// receiver only discards the socket. Before Linux 6.16, a receiver cannot refuse descriptors.
const HAS_PASS_RIGHTS =
  spawnSync('python3', ['-c', 'import socket; socket.socket(socket.AF_UNIX).setsockopt(1, 83, 0)']).status ===
  0;

/** Runs Python code as the attacker, which prints whether it could pass a descriptor on its socket `s`. */
function passDescriptor(address: string, code: string): ChildProcess {
  const script = `import socket, sys
s, address = socket.socket(socket.AF_UNIX), sys.argv[1].replace('@', chr(0))
${code}
try: socket.send_fds(s, [b'x'], [0]); print(end='passed')
except PermissionError: print(end='refused')`;
  const child = spawn('python3', ['-uc', script, address], { uid: ATTACKER, cwd: '/' });
  squatters.push(child);
  return child;
}

if (HAS_PASS_RIGHTS)
  describe('a user cannot pass a descriptor', () => {
    test("to the agent's public socket", async () => {
      const path = join(scratch.path, 'public');
      chmodSync(scratch.path, 0o755);
      const keep = (socket: Socket): void => void socket.on('error', () => undefined).resume();
      const endpoints = [{ path, service: { serve: keep, refuse: keep, deny: keep } }];
      const listener = new SocketListener(
        nativeDirectory,
        endpoints,
        { identify: uncheckedCaller, whyNotListed: () => Promise.resolve(undefined) },
        console as never,
      );
      await listener.open();
      const outcome = await nextReceived(passDescriptor(path, 's.connect(address)'));
      listener.close();
      expect(outcome).toBe('refused');
    });

    test('to the agent, in the role of a deputy', async () => {
      const code = 's.bind(address); s.listen(); print(end="ready"); s = s.accept()[0]';
      const deputy = passDescriptor(`@${sockets.address('deputy', '2')}`, code);
      await nextReceived(deputy);
      const outcome = nextReceived(deputy);
      const link = await sockets.open('deputy', '2', { outerPid: deputy.pid });
      expect(await outcome.finally(() => link.close())).toBe('refused');
    });

    test("to a helper's control socket", async () => {
      const id = `rights-${process.pid}`;
      const env = { KRG_ADDRESS: sockets.address('pages-serve', id) };
      spawnSync(join(nativeDirectory, 'krg-pages'), ['serve', id], { env, stdio: 'ignore' });
      // The helper closes each connection at once, so the attacker needs several attempts.
      const code = `while True:
    s = socket.socket(socket.AF_UNIX); s.connect(address)
    try: socket.send_fds(s, [b'x'], [0]); print(end='passed'); sys.exit()
    except PermissionError: print(end='refused'); sys.exit()
    except ConnectionError: pass`;
      const outcome = await nextReceived(passDescriptor(`@${env.KRG_ADDRESS}`, code));
      (await sockets.open('pages-serve', id)).send(FRAME.shutdown);
      expect(outcome).toBe('refused');
    });
  });
