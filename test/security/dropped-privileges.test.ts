// Tests root's guests that give up privileges. Their file server and network proxy run as root on the home
// node, and must not act with root's credentials for such a process.
import { ATTACKER } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';

// Like the system bus, the service admits everybody, and would authorize a caller by SO_PEERCRED.
const SERVICE = `
import os, socket
os.umask(0); listener = socket.socket(socket.AF_UNIX); listener.bind('/run/bus.sock'); listener.listen()
print('ready', flush=True)
while True: listener.accept()[0].close()`;

const PRELUDE = `
import ctypes, errno, os, socket, time
def attempt(name, action):
    try: action(); print(name, 'ok', flush=True)
    except OSError as error: print(name, errno.errorcode[error.errno], flush=True)
`;

let lab: Lab;

const runOnRemoteNode = (program: string): Promise<string> =>
  lab.output('n1', ['krgrun', '--node', 'n2', 'python3', '-c', PRELUDE + program], { cwd: '/' });

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
  await lab.output('n1', ['mkdir', '-m', '1777', '/srv/shared']);
});
afterAll(() => lab.stop());

test("creates no file of root's after setfsuid", async () => {
  const output = await runOnRemoteNode(`
os.chdir('/srv/shared')
ctypes.CDLL(None).setfsuid(${ATTACKER})
attempt('create', lambda: os.open('program', os.O_CREAT | os.O_WRONLY, 0o4755))
attempt('mknod', lambda: os.mknod('node', 0o4755))
attempt('mkdir', lambda: os.mkdir('directory'))
attempt('symlink', lambda: os.symlink('/etc/shadow', 'link'))
attempt('read', lambda: open('/etc/passwd').read())
ctypes.CDLL(None).setfsuid(0)
attempt('root', lambda: os.mkdir('own'))`);
  expect(output.split('\n')).toEqual([
    ...['create EACCES', 'mknod EACCES', 'mkdir EACCES', 'symlink EACCES'],
    ...['read ok', 'root ok'],
  ]);
  expect(await lab.output('n1', ['ls', '/srv/shared'])).toBe('own');
});

test("does not connect to the home node's services as root after setuid", async () => {
  const service = lab.spawn('n1', ['python3', '-c', SERVICE]);
  try {
    await service.waitForOutput(/ready/);
    const output = await runOnRemoteNode(`
os.chdir('/run')
while not os.path.exists('bus.sock'): time.sleep(0.05)
connect = lambda: socket.socket(socket.AF_UNIX).connect('bus.sock')
attempt('root', connect)
os.setuid(${ATTACKER})
attempt('user', connect)`);
    expect(output).toBe('root ok\nuser EACCES');
  } finally {
    service.kill();
  }
});
