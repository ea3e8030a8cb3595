// Tests named pipes and Unix sockets whose users start on different nodes. Such a file connects only the
// processes of one kernel, so krg brings a process home when the process is about to use the file.
import type { Lab } from '../../helpers/lab';
import { sharedLab } from '../../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

// `on NODE CODE` runs Python code. `node` prints the node of a process of n1.
const SETUP = `cd $(mktemp -d); export HOME=$PWD; exec 2>&1
on() { exec krgrun --node $1 python3 -uc "import errno, os, socket, subprocess, sys, time
def until(name):
    while not os.path.exists(name): time.sleep(0.02)
def outcome(call, *args):
    try: call(*args); return 'ok'
    except OSError as error: return errno.errorcode[error.errno]
def unix(kind=socket.SOCK_STREAM): return socket.socket(socket.AF_UNIX, kind)
$2"; }
until_file() { until [ -e $1 ]; do sleep 0.02; done; }
node() { # krgps omits a node that replies late, and then fails.
  until row=$(krgps -o node= -p $1 2>/dev/null); do sleep 0.1; done; echo $row; }
try_migrate() { # A recalled process resumes before its migration has finished.
  while result=$(migrate $1 $2 2>&1); [[ $result = *migration-in-progress* ]]; do sleep 0.05; done
  grep -o '\\[[a-z-]*\\]$' <<<$result; node $1; }
`;

/** Runs a Bash script on n1 as an ordinary user, in a new directory, and returns the output. */
async function runAsUser(script: string): Promise<string> {
  const user = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  const argv = [...user, 'bash', '-c', SETUP + script];
  return (await lab.exec('n1', argv, { cwd: '/', timeoutMs: 100_000 })).stdout;
}

test('connects the writer and the reader of a named pipe wherever they start', async () => {
  const output = await runAsUser(`mkfifo pipe
for pair in n2+n2 n2+n3 n1+n2 n2+n1; do
  krgrun --node \${pair%+*} sh -c 'seq 100000 >pipe' & krgrun --node \${pair#*+} cat pipe | wc -l; wait $!; echo $?
done`);
  expect(output).toBe('100000\n0\n'.repeat(4));
}, 120_000);

test('opens a named pipe without blocking, and keeps the process at home until the pipe is closed', async () => {
  const output = await runAsUser(`mkfifo pipe; exec 3<>pipe
on n2 "os.stat('pipe'); os.listdir('.'); os.mkfifo('unused'); open('seen', 'w'); until('go')
pipe = os.open('pipe', os.O_WRONLY | os.O_NONBLOCK); os.write(pipe, b'line\\n'); until('close')
os.close(pipe); open('closed', 'w'); until('end')" 3<&- & pid=$!
until_file seen; node $pid; touch go; head -n 1 <&3; try_migrate $pid n2
touch close; until_file closed; try_migrate $pid n2; touch end; wait $pid; echo $?`);
  expect(output).toBe('n2\nline\n[named-pipe-open]\nn1\nn2\n0\n');
}, 120_000);

test('restarts the open of a named pipe in one thread while other processes start programs', async () => {
  const output = await runAsUser(`mkfifo pipe; echo line >pipe &
on n2 "import signal, threading
signal.signal(signal.SIGALRM, lambda *_: None); signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
others = subprocess.Popen(['sh', '-c', 'until [ -e end ]; do /bin/true; done'])
reader = threading.Thread(target=lambda: print(open('pipe').read(), end='')); reader.start(); reader.join()
open('end', 'w'); print(others.wait())"`);
  expect(output).toBe('line\n0\n');
}, 120_000);

test('connects clients to a socket that a remote process binds, and keeps the server at home', async () => {
  const output = await runAsUser(`
on n2 "server = unix(); server.bind('socket'); server.listen(); open('bound', 'w')
for _ in range(2):
    client = server.accept()[0]; socket.send_fds(client, [b'x'], [os.open('text', os.O_RDONLY)]); client.close()" & pid=$!
echo text >text; until_file bound; try_migrate $pid n3
for node in n1 n3; do
  (on $node "client = unix(); client.connect('socket'); print(os.read(socket.recv_fds(client, 1, 1)[1][0], 4))")
done; wait $pid; echo $?`);
  expect(output).toBe("[socket-not-migratable]\nn1\nb'text'\nb'text'\n0\n");
}, 120_000);

test('sends a datagram to a server at home, but reaches no socket that may hold credentials', async () => {
  const output = await runAsUser(`
on n1 "keys, forwarded, log = unix(), unix(), unix(socket.SOCK_DGRAM)
keys.bind('keys'); os.chmod('keys', 0o600); keys.listen(); forwarded.bind('agent.1'); forwarded.listen()
log.bind('log'); print(log.recv(100).decode())" &
until_file log
on n2 "unix(socket.SOCK_DGRAM).sendto(' '.join(outcome(unix().connect, name) for name in ('keys', 'agent.1')).encode(), 'log')" &
wait`);
  expect(output).toBe('EACCES EACCES\n');
}, 120_000);

test.each([
  ['/tmp', '1 EACCES'],
  ['/run/user/1000', '0 ENOENT'],
])(
  'reaches a credential socket in %s only while the user has opted in',
  async (directory, withheld) => {
    await lab.output('n1', ['install', '-d', '-o', '1000', '/run/user/1000']);
    const output = await runAsUser(`path=$(mktemp -d -p ${directory})/agent
on n1 "keys = unix(); keys.bind('$path'); os.chmod('$path', 0o600); keys.listen(); open('up', 'w'); until('end')" &
on n2 "until('end')" & # keeps the sandbox and its cache
until_file up
for mode in u-s u+s u-s; do chmod $mode $path
  (on n2 "print(len(os.listdir(os.path.dirname('$path'))), outcome(unix().connect, '$path'))"); done
touch end; wait; rm -r \${path%/*}`);
    expect(output).toBe(`${withheld}\n1 ok\n${withheld}\n`);
  },
  120_000,
);

test('fails the call if the process cannot return home, unless the process has created a private file', async () => {
  const output =
    await runAsUser(`mkfifo pipe; python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind("socket")'
on n2 "open('started', 'w'); until('go')
print(outcome(os.open, 'pipe', os.O_RDWR), outcome(unix().connect, 'socket'))
os.mkdir('own', 0o700); os.mkfifo('own/pipe'); server = unix(); server.bind('served'); server.listen()
print(outcome(os.open, 'own/pipe', os.O_RDWR), outcome(unix().connect, 'served'))" & pid=$!
until_file started; until krgcapset --lock --pid $pid &>/dev/null; do sleep 0.1; done; touch go; wait $pid`);
  expect(output).toBe('EREMOTE EREMOTE\nok ok\n');
}, 120_000);

test('leaves a process on its node if the process uses a socket in its own private directory', async () => {
  const output = await runAsUser(`
on n2 "time.sleep(0.2); os.mkdir('own', 0o700); path = os.path.abspath('own/socket')
server = unix(); server.bind(path); server.listen(); unix().connect(path); server.accept(); open('bound', 'w')
until('go'); print(outcome(unix().connect, path)); server.accept(); open('used', 'w'); until('end')" & pid=$!
until_file bound; node $pid; try_migrate $pid n1; try_migrate $pid n3
touch go; until_file used; node $pid; touch end; wait $pid`);
  expect(output).toBe('n2\nn1\nn3\nok\nn3\n');
}, 120_000);
