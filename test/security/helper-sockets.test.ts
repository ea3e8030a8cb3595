// Tests that a service with UID 0 and no capabilities can neither control krg's C helpers through their
// abstract sockets, nor take a helper's place. Such a service sees every address in /proc/net/unix.
import { spawn, spawnSync, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { scratchDirectory } from '../helpers/migration';
import { commandInput, USER_FILES } from '../helpers/user-files';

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
  spawnSync(join(NATIVE_DIRECTORY, program), [role, id], { env: { KRG_ADDRESS: address }, stdio: 'ignore' });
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
  await once(startService(address, 's.bind(address); s.listen(); print(); sys.stdin.read()').stdout, 'data');
  await expect(sockets.open('shim', 'squatted', { tries: 1 })).rejects.toThrow('is not listening');
  const input = commandInput('forward', { from: address, to: address, treePid: 1 });
  const handOver = spawnSync(USER_FILES, ['forward'], { input });
  expect(String(handOver.stderr)).toContain('cannot connect to the network proxy: Connection refused');
});
