// Tests the sockets of a program that is restarted from a checkpoint. The program must listen on the same
// ports as before and find its connections reset. While a restart is pending, krgadm and krgps must report
// what the program is waiting for.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, waitForLease } from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';

// Answers requests over TCP and UDP. Also holds an outgoing TCP connection, and writes the result of the
// first read from that connection to the file argv[3]. The result of a second connection follows, which was
// reset before the checkpoint.
const SERVER = `import select, socket, sys
tcp, udp = int(sys.argv[1]), int(sys.argv[2])
peer = socket.create_connection(('127.0.0.1', 8070))
listener = socket.create_server(('0.0.0.0', tcp))
datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
datagrams.bind(('0.0.0.0', udp))
failed = socket.create_connection(('127.0.0.1', tcp)); other, _ = listener.accept()
other.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes([1, 0, 0, 0, 0, 0, 0, 0])); other.close()
select.select([failed], [], [])
def read(connection):
  try: return 'end' if connection.recv(9) == b'' else 'bytes'
  except OSError as error: return error.strerror
open(sys.argv[3], 'w').write('ready')
while True:
  ready, _, _ = select.select([listener, datagrams] + ([peer] if peer else []), [], [])
  if listener in ready:
    client, _ = listener.accept(); client.sendall(b'here'); client.close()
  if datagrams in ready:
    text, sender = datagrams.recvfrom(99); datagrams.sendto(b'heard ' + text, sender)
  if peer in ready:
    open(sys.argv[3], 'w').write(read(peer) + ', ' + read(failed)); peer = None
`;
// The client uses timeouts, so that the test does not hang on a server that never answers.
const CLIENT = `import socket, sys
tcp = socket.create_connection(('127.0.0.1', int(sys.argv[1])), 10)
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); udp.settimeout(10)
udp.sendto(b'you', ('127.0.0.1', int(sys.argv[2])))
print(tcp.recv(9).decode(), udp.recv(9).decode())
`;
const BOTH_RESET = 'Connection reset by peer, Connection reset by peer';
let lab: Lab;

const runInNode = (script: string): Promise<string> =>
  lab.output('n1', ['sh', '-c', `cd /srv/jobs; ${script}`], { cwd: '/' });
const waitForContents = (file: string, expected: string): Promise<string> =>
  eventually(
    () => runInNode(`cat ${file} 2>&1 || :`),
    (text) => text === expected,
    60_000,
  );

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
  await lab.output('n1', ['sh', '-c', 'useradd -m anna; mkdir -m 777 /srv/jobs'], { cwd: '/' });
  for (const [name, text] of Object.entries({ server: SERVER, ask: CLIENT }))
    await lab.output('n1', ['tee', `/srv/jobs/${name}.py`], { stdin: text, cwd: '/' });
  await lab.exec('n1', ['su', 'anna', '-c', 'python3 -m http.server 8070 > /dev/null 2>&1 &'], { cwd: '/' });
  await eventually(
    () => runInNode('ss -ltnH "sport = :8070"'),
    (listening) => listening !== '',
  );
}, 60_000);

afterAll(() => lab.stop());

test('restores ports and resets connections after the remote node fails', async () => {
  const script =
    'cd /srv/jobs; krgrun --node n2 --survive python3 server.py 8077 9077 away > out 2>&1 & echo $! > pid';
  await lab.exec('n1', ['su', 'anna', '-c', script], { cwd: '/' });
  await waitForContents('away', 'ready');
  // Take a checkpoint now that the server is connected. Restarted from an earlier checkpoint, the server
  // might make a new connection instead of seeing a reset.
  await runInNode('checkpoint $(cat pid)');
  expect(await runInNode('python3 ask.py 8077 9077')).toBe('here heard you');
  const jobs = (): Promise<string> => runInNode('krgadm jobs');
  // Wait for the job's first automatic checkpoint, which is taken long before the periodic interval ends.
  await eventually(jobs, (text) => /n2 +\d+s .* running/.test(text), 60_000);
  await waitForLease(lab, await runInNode('cat pid'));
  await lab.kill('n2');
  const reasonPattern =
    /n2 is not responding: the job will restart on another node from its last checkpoint in \d+ s/;
  expect(await eventually(jobs, (text) => reasonPattern.test(text))).toMatch(/ waiting n2 is not responding/);
  const row = (await runInNode('krgps --no-headers -o pid,stat,node,cantmove')).split('\n');
  const [pid = ''] =
    row
      .find((line) => reasonPattern.test(line))
      ?.trim()
      .split(/ +/) ?? [];
  expect(row.find((line) => reasonPattern.test(line))).toMatch(/^ *\d+ F +n2 /);
  expect(await runInNode(`krgadm why ${pid}`)).toMatch(reasonPattern);
  await waitForContents('away', BOTH_RESET);
  expect(await runInNode('python3 ask.py 8077 9077')).toBe('here heard you');
}, 150_000);

test('restores ports and resets connections after a checkpoint and restart on the home node', async () => {
  await runInNode('(python3 server.py 8078 9078 here > /dev/null 2>&1 & echo $! > pid)');
  await waitForContents('here', 'ready');
  // The PID is free only when init has reaped the server.
  await runInNode('checkpoint --kill $(cat pid); while [ -e /proc/$(cat pid) ]; do sleep 0.05; done');
  await runInNode('(restart $(cat pid) > restarted 2>&1 &)');
  await waitForContents('here', BOTH_RESET);
  expect(await runInNode('python3 ask.py 8078 9078; kill $(cat pid)')).toBe('here heard you');
}, 60_000);

test('refuses to checkpoint a program that has not read the error of a Unix connection', async () => {
  const program = `import socket
ours, theirs = socket.socketpair(); ours.send(b'unread'); theirs.close()
import os; print(os.getpid(), flush=True); input()`;
  const running = lab.spawn('n1', ['python3', '-c', program], { cwd: '/' });
  const pid = (await running.waitForOutput(/^(\d+)\n/))[1] ?? '';
  const { stderr } = await lab.exec('n1', ['checkpoint', pid], { cwd: '/' });
  running.stdin.end('\n');
  expect(stderr).toMatch(refusalText('connection-error-unread', 'end of the data'));
});
