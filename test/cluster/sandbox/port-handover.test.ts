// Tests that a migrated program sees nothing of the listening sockets of its frozen copy on the source. A port
// closes as soon as the program closes the port, and a Unix socket has only one file.
import { ATTACKER, setprivFor } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { migrateTo } from '../../helpers/migration';
import { withTun } from '../../helpers/tun';

const FAILPOINTS = '/run/krg/failpoints';
/** Listens, closes the port immediately after a migration, and prints the result of a connection attempt. */
const CLOSE_AFTER_MIGRATION = `
import errno, os, socket, time
server, network = socket.create_server(('127.0.0.1', 0)), os.readlink('/proc/self/ns/net')
address = server.getsockname()
print('listening', os.getpid(), flush=True)
while os.readlink('/proc/self/ns/net') == network: time.sleep(0.001)
server.close()
with socket.socket() as client: result = errno.errorcode.get(client.connect_ex(address), 'connected')
open(f'/tmp/result-{os.getpid()}', 'w').close()
print(result)`;
/** Listens in a private directory, and lists that directory immediately after each of three migrations. */
const LIST_AFTER_MIGRATIONS = `
import os, socket, tempfile, time
time.sleep(0.1)  # the directory must be provably newer than the process
directory, server = tempfile.mkdtemp(), socket.socket(socket.AF_UNIX)
server.bind(directory + '/socket'); server.listen()
network = os.readlink('/proc/self/ns/net')
print('listening', os.getpid(), flush=True)
for hop in range(3):
    while os.readlink('/proc/self/ns/net') == network: time.sleep(0.001)
    network, names = os.readlink('/proc/self/ns/net'), os.listdir(directory)
    open(f'/tmp/result-{os.getpid()}-{hop}', 'w').close()
    print(*names)`;

let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 3, disks: 'own' });
});
afterAll(() => lab.stop());

const atHome = (line: string): Promise<string> => lab.output('n1', ['sh', '-c', line], { cwd: '/' });

withTun('closes a port of which the frozen original process still has a copy', async () => {
  const command = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', CLOSE_AFTER_MIGRATION];
  const run = lab.spawn('n1', command, { cwd: '/' });
  const pid = Number((await run.waitForOutput(/listening (\d+)\n/))[1]);
  const failpoint = `${FAILPOINTS}/source-injecting`;
  await atHome(`mkdir -p ${FAILPOINTS}; echo pause > ${failpoint}`);
  const migration = migrateTo(lab, pid, 'n2');
  await atHome(`until [ -e /tmp/result-${pid} ]; do sleep 0.05; done; rm ${failpoint}`);
  await migration;
  expect((await run.result()).stdout).toMatch(/\nECONNREFUSED\n$/);
});

withTun("removes the source's file of a Unix socket before the program resumes", async () => {
  const command = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', LIST_AFTER_MIGRATIONS];
  const run = lab.spawn('n1', command, { cwd: '/' });
  const pid = Number((await run.waitForOutput(/listening (\d+)\n/))[1]);
  const failpoint = `${FAILPOINTS}/source-injecting`;
  let source = 'n1';
  for (const [hop, target] of ['n2', 'n3', 'n1'].entries()) {
    await lab.output(source, ['sh', '-c', `echo pause > ${failpoint}`], { cwd: '/' });
    const migration = migrateTo(lab, pid, target);
    await atHome(`until [ -e /tmp/result-${pid}-${hop} ]; do sleep 0.05; done`);
    await lab.output(source, ['rm', failpoint], { cwd: '/' });
    await migration;
    source = target;
  }
  expect((await run.result()).stdout).toBe(`listening ${pid}\n${'socket\n'.repeat(3)}`);
});
