// Tests network booting. The first node serves boot files next to an ordinary DHCP server that knows nothing
// about krg. The client, test/helpers/pxe-client.cjs, imitates the PXE firmware of a booting machine.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { IMAGE_FILES } from '../../../agent/cluster/netboot/boot-files';
import { DNSMASQ } from '../../../agent/cluster/netboot/boot-servers';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { parseJoinCommand, runJoin, type JoinCommand } from '../../helpers/join-command';

const CLIENT = join(__dirname, '../../helpers/pxe-client.cjs');
const [BIOS, UEFI] = ['0', '7'];
const hasDnsmasq = existsSync(DNSMASQ);
if (!hasDnsmasq) console.warn(`krg-skip-ok: there is no ${DNSMASQ}`);
const withServers = hasDnsmasq ? test : test['skip'];

const LISTEN_SCRIPT = `require('node:dgram').createSocket('udp4').on('message', (packet) => console.log(packet.toString('hex')))
  .bind(9, () => console.log('listening'))`;

interface Booted {
  /** The IP address that the DHCP server assigned to the client. */
  readonly address?: string;
  readonly boots?: string;
  /** The checksum of each downloaded file, by file name. */
  readonly fetched?: Readonly<Record<string, string>>;
  readonly words?: readonly string[];
}

let lab: Lab;
let joinCommand: JoinCommand;
beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
  joinCommand = parseJoinCommand(await lab.output('n1', ['krgadm', 'init']));
}, 60_000);
afterAll(() => lab.stop());

const start = async (...options: string[]): Promise<string> =>
  (await lab.exec('n1', ['krgadm', 'netboot', 'start', ...options])).stderr;
const boot = async (...args: string[]): Promise<Booted> =>
  JSON.parse(await lab.output('n3', ['node', CLIENT, ...args])) as Booted;
/** Returns the names of the boot server processes on n1, which all run as the user dnsmasq. */
const servers = async (): Promise<string> =>
  (await lab.exec('n1', ['ps', '-o', 'comm=', '-u', 'dnsmasq'])).stdout.trim().replace(/\s+/g, ' ');

/**
 * Starts an ordinary DHCP server (dnsmasq) on a node, with optional extra arguments.
 *
 * @returns a function that stops the server
 */
async function serveDhcp(node: string, ...extraArgs: string[]): Promise<() => Promise<void>> {
  const ordinary =
    '-C /dev/null -k -u root -p 0 -x /tmp/dhcp.pid -l /tmp/leases --no-ping -F 10.77.0.100,10.77.0.200 --log-facility=-';
  const server = lab.spawn(node, ['sh', '-c', `exec dnsmasq ${ordinary} ${extraArgs.join(' ')} 2>&1`]);
  await server.waitForOutput(/DHCP, IP range/);
  return async () => {
    await lab.output(node, ['sh', '-c', 'kill $(cat /tmp/dhcp.pid)']);
    await server.result();
  };
}

withServers(
  'reports a missing image or a DHCP conflict before starting any server',
  async () => {
    expect(await start()).toMatch(refusalStderr('krgadm', 'boot-image-missing'));
    await lab.output('n1', [
      'sh',
      '-c',
      `mkdir -p /var/lib/krg/netboot/boot && cd /var/lib/krg/netboot && for f in ${IMAGE_FILES.join(' ')}; do seq -f "$f %.0f" 200000 >$f; done`,
    ]);
    // Detecting the missing DHCP server takes a few seconds, so n2 joins the cluster in the meantime.
    const [withoutDhcp] = await Promise.all([start(), runJoin(lab, 'n2', joinCommand)]);
    expect(withoutDhcp).toMatch(refusalStderr('krgadm', 'no-dhcp-server', 'eth0'));
    const stopLocalDhcp = await serveDhcp('n1');
    expect(await start()).toMatch(refusalStderr('krgadm', 'netboot-port-in-use', 67, /dnsmasq \(PID \d+\)/));
    await stopLocalDhcp();
    const stopOtherDhcp = await serveDhcp('n2', '--dhcp-boot=pxelinux.0');
    expect(await start()).toMatch(refusalStderr('krgadm', 'other-boot-server', '10.77.0.2', 'eth0'));
    await stopOtherDhcp();
    expect(await servers()).toBe('');
  },
  120_000,
);

withServers(
  'assigns addresses itself with --dhcp, but only while no other DHCP server answers',
  async () => {
    expect(await start('--dhcp')).toBe('');
    const address = expect.stringMatching(/^10\.77\.0\.(1[2-9]\d|2\d\d)$/) as string;
    const words = expect.arrayContaining(['krg.at=10.77.0.1:7701']) as string[];
    expect(await boot(BIOS)).toMatchObject({ address, boots: 'undionly.kpxe' });
    expect(await boot(BIOS, '--ipxe')).toMatchObject({ address, boots: 'boot.ipxe', words });
    expect(await boot(UEFI)).toMatchObject({ address, boots: 'shimx64.efi', words });
    const stopOtherDhcp = await serveDhcp('n2');
    await eventually(servers, (names) => names === '', 60_000);
    expect(await lab.output('n1', ['krgadm', 'netboot'])).toContain('another DHCP server, 10.77.0.2');
    await lab.output('n1', ['krgadm', 'netboot', 'stop']);
    expect(await start('--dhcp')).toMatch(refusalStderr('krgadm', 'other-dhcp-server', '10.77.0.2', 'eth0'));
    expect(await servers()).toBe('');
    await stopOtherDhcp();
  },
  120_000,
);

withServers(
  'boots BIOS and UEFI clients with an address from the DHCP server and files from the first node',
  async () => {
    await serveDhcp('n2');
    expect(await start()).toBe('');
    const sums = await lab.output('n1', [
      'sh',
      '-c',
      'cd /var/lib/krg/netboot && sha256sum vmlinuz initrd.img',
    ]);
    const [vmlinuz, initrd] = sums.split('\n').map((line) => line.split(' ')[0] ?? '');
    const fullBoot = {
      address: expect.stringMatching(/^10\.77\.0\.1\d\d$/) as string,
      fetched: expect.objectContaining({ vmlinuz, 'initrd.img': initrd }) as Booted['fetched'],
      words: ['krg.at=10.77.0.1:7701', expect.stringMatching(/^krg\.authority=[\w-]{43}$/) as string],
    };
    // A BIOS boots in two steps: the firmware loads iPXE (undionly.kpxe), and iPXE sends its own request.
    expect(await boot(BIOS)).toMatchObject({ boots: 'undionly.kpxe' });
    expect(await boot(BIOS, '--ipxe')).toMatchObject({ boots: 'boot.ipxe', ...fullBoot });
    expect(await boot(UEFI)).toMatchObject({ boots: 'shimx64.efi', ...fullBoot });
  },
  120_000,
);

withServers(
  'ends the servers with the agent, restarts them with the next agent, and stops them on request',
  async () => {
    const [agent = ''] = (await lab.output('n1', ['sh', '-c', 'fuser /run/krg/krgd.lock 2>/dev/null']))
      .trim()
      .split(' ');
    expect(await servers()).toBe('node-MainThread dnsmasq');
    await lab.output('n1', ['kill', '-9', agent]);
    await eventually(servers, (names) => names === '');
    await lab.output('n1', ['sh', '-c', 'krgd </dev/null >/dev/null 2>&1 &']);
    await eventually(servers, (names) => names === 'node-MainThread dnsmasq');
    await lab.output('n1', ['krgadm', 'netboot', 'stop']);
    expect(await servers()).toBe('');
    expect(await boot(UEFI)).toEqual({ address: expect.stringMatching(/^10\.77/) as string });
  },
  120_000,
);

withServers(
  'serves boot files only from the first node, and powers on a machine with Wake-on-LAN',
  async () => {
    expect(await lab.exec('n2', ['krgadm', 'netboot', 'start'])).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(refusalStderr('krgadm', 'not-first-node', 'n1')) as string,
    });
    const [, , mac = ''] = (await lab.output('n2', ['ip', '-br', 'link', 'show', 'eth0'])).split(/\s+/);
    const listener = lab.spawn('n3', ['node', '-e', LISTEN_SCRIPT]);
    await listener.waitForOutput(/listening/);
    const wake = (): Promise<string> => lab.output('n1', ['krgadm', 'nodes', 'wake', 'n1', 'n2']);
    await eventually(wake, (output) => output === 'n1 is already online\nn2 is already online');
    await lab.kill('n2');
    await eventually(
      wake,
      (output) => output === `n1 is already online\nsent a Wake-on-LAN packet to n2 (${mac})`,
    );
    await listener.waitForOutput(new RegExp(`^f{12}(${mac.replaceAll(':', '')}){16}$`, 'm'));
  },
  120_000,
);
