// Tests that the agent's queries of its own addresses survive a process that holds the kernel's RTNL lock. A
// tainted guest or a local user can hold that lock with an ioctl that writes to a stalled page.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { withLab } from '../helpers/lab';
import { scratchDirectory } from '../helpers/scratch';

const ROOT = join(__dirname, '../..');
const SETUP = `
  ip link set lo up
  ip link add up0 up type veth peer name up1
  ip link set up1 up
  ip link add unplugged up type veth peer name down
  ip address add 10.1.0.1/24 dev up0 label up0:alias
  ip address add fd01::1/64 dev up0 nodad
  ip address add 10.2.0.1/24 dev unplugged
  until ip link show up0 | grep -q 'state UP' && ip link show unplugged | grep -q DOWN; do sleep 0.05; done
  exec "$@"`;
const QUERIES = `
  const addresses = require('${ROOT}/dist/agent/platform/linux/local-addresses');
  const query = () => [addresses.readLocalAddresses(), addresses.globalAddresses(), addresses.interfaceWith('fd01::1')];
  const withoutAddon = query();
  addresses.loadInterfaceList('${ROOT}/native/build');
  process.env.STALLED = '1';
  console.log(JSON.stringify([withoutAddon, query(), query()]));`;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('returns the previous addresses while the kernel does not answer', () => {
  const library = join(scratch.path, 'stalled.so');
  execFileSync('gcc', ['-shared', '-fPIC', '-o', library, join(ROOT, 'test/fixtures/stalled-getifaddrs.c')]);
  const node = ['env', `LD_PRELOAD=${library}`, process.execPath, '-e', QUERIES];
  const options = { encoding: 'utf8', timeout: 30_000, killSignal: 'SIGKILL' } as const;
  const output = execFileSync('unshare', ['--net', 'sh', '-ec', SETUP, 'sh', ...node], options);
  const ipv4 = [
    { address: '127.0.0.1', interface: 'lo', netmask: '255.0.0.0' },
    { address: '10.1.0.1', interface: 'up0', netmask: '255.255.255.0' },
  ];
  expect(JSON.parse(output)).toEqual(Array<unknown>(3).fill([ipv4, ['10.1.0.1', 'fd01::1'], 'up0']));
});

test('a root agent lists its addresses through the addon', () =>
  withLab({ nodes: 1 }, async (lab) => {
    const maps = await lab.output('n1', ['sh', '-c', 'cat /proc/$(pgrep -ox krgd)/maps']);
    expect(maps).toContain('krg-interface-list.node');
  }));
