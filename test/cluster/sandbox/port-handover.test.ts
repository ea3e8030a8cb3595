// Tests that a listening port, whose real socket changes hands on the home node during a migration, closes as
// soon as the migrated program closes the port.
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

let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ disks: 'own' });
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
