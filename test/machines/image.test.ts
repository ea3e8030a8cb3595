// Tests the netboot image that `krgadm image` builds. The image first runs on this machine's kernel, as a
// worker in a lab that loses all its state. The image then boots in QEMU, from the network with a BIOS and
// from a USB stick with Secure Boot.
//
// Run these tests manually and before each release, with `npm run test:machines`.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../helpers/lab';
import { waitForBoot, login, machineFiles } from '../helpers/machines';
import { eventually } from '../helpers/migration';
import { nodeStates } from '../helpers/node-states';

const FIRMWARE = '/usr/share/OVMF';
const SCRIPTS = join(__dirname, '../../scripts');
const NETBOOT_DIR = '/var/lib/krg/netboot'; // the output directory of `krgadm image`
const BUILD_TOOLS = ['mmdebstrap', 'mksquashfs', 'unsquashfs', 'cpio'].map((tool) => `/usr/bin/${tool}`);
const BOOT_TOOLS = [
  ...['qemu-system-x86_64', 'swtpm', 'xorriso', 'mformat'].map((tool) => `/usr/bin/${tool}`),
  '/usr/sbin/dnsmasq',
  `${FIRMWARE}/OVMF_CODE_4M.secboot.fd`,
];
const IMAGE_TIMEOUT_MS = 900_000;
const BOOT_TIMEOUT_MS = 900_000; // QEMU emulates every instruction in software

// With -icount, the virtual clock follows the number of executed instructions. A busy test machine then slows
// the whole virtual machine down instead of triggering timeouts inside the virtual machine.
const QEMU_COMMAND =
  'qemu-system-x86_64 -accel tcg,thread=single -icount shift=2,sleep=on -rtc clock=vm -cpu max,la57=off -m 2048 -display none' +
  ' -netdev tap,id=lan,ifname=tap0,script=no,downscript=no -object rng-random,id=random,filename=/dev/urandom -device virtio-rng-pci,rng=random';
const TPM =
  'mkdir -p /tmp/tpm && swtpm socket --daemon --terminate --tpm2 --tpmstate dir=/tmp/tpm --ctrl type=unixio,path=/tmp/tpm.ctrl';
const BRIDGE = [
  'ip link add br0 type bridge',
  'ip tuntap add tap0 mode tap',
  'ip addr flush dev eth0',
  'ip link set eth0 master br0',
  'ip link set tap0 master br0 up',
  'ip addr add 10.77.0.2/24 dev br0',
  'ip link set br0 up',
  'dnsmasq -C /dev/null -u root -p 0 -l /tmp/leases -F 10.77.0.100,10.77.0.200 --interface=br0 --bind-interfaces',
].join(' && ');

// Unpacks the image's root file system, and masks systemd-networkd, because the lab assigns the addresses and
// has no DHCP server. A booting machine reads the address for its join request from the kernel command line,
// which REQUEST_JOIN_SCRIPT fakes.
const UNPACK_SCRIPT = `cd "$1" && cpio -i --quiet root.squashfs <"$2/initrd.img" && unsquashfs -q -n -d tree root.squashfs
  ln -s /dev/null tree/etc/systemd/system/systemd-networkd.service
  ln -s /dev/null tree/etc/systemd/system/systemd-networkd.socket`;
const REQUEST_JOIN_SCRIPT = 'echo "$1" >/run/words && mount --bind /run/words /proc/cmdline && exec krg-ask';
const WIPE_STATE_SCRIPT =
  'systemctl stop krgd && rm -r /etc/krg /etc/hostname && find /var/lib/krg -mindepth 1 -delete';
// Prints a numbered sequence in which each value depends on the previous value, so that any corrupted state
// shows in the output.
const COUNT_SCRIPT =
  'n=1; for i in $(seq 50); do for j in $(seq 500); do n=$(((n * 1664525 + 1013904223) % 4294967296)); done; echo $i $n; sleep 0.1; done';

const ADD_USER_SCRIPT = 'groupadd -f krg && useradd -m -G krg alice';

const CLEAN_ENVIRONMENT = { cwd: '/', env: {} }; // this checkout does not exist inside the image

jest.setTimeout(BOOT_TIMEOUT_MS + 60_000);

function describeWith(title: string, tools: readonly string[], tests: () => void): void {
  const missing = tools.filter((path) => !existsSync(path));
  if (missing.length === 0) describe(title, tests);
  else describe['skip'](`${title} (krg-skip-ok: no ${missing.join(', ')})`, tests);
}

/**
 * Waits for a join request from a machine whose name matches the regular expression `name`, and approves the
 * request.
 *
 * @returns the node ID that the machine had before, or "new"
 */
async function approveJoin(
  lab: Lab,
  name: string,
  ...options: readonly string[]
): Promise<string | undefined> {
  const requestPattern = new RegExp(`^(\\d+) .* (\\w+) +${name},`, 'm');
  const list = await eventually(
    () => lab.output('n1', ['krgadm', 'netboot', 'list'], CLEAN_ENVIRONMENT),
    (output) => requestPattern.test(output),
    BOOT_TIMEOUT_MS,
  );
  const [, number = '', previousNode] = requestPattern.exec(list) ?? [];
  await lab.output('n1', ['krgadm', 'netboot', 'approve', number, ...options], CLEAN_ENVIRONMENT);
  return previousNode;
}

const awaitNodeState = (lab: Lab, id: number, state = 'online'): Promise<unknown> =>
  eventually(
    () => lab.output('n1', ['krgadm', 'nodes'], CLEAN_ENVIRONMENT),
    (output) => nodeStates(output).includes(`${id}:${state}`),
    BOOT_TIMEOUT_MS,
  );

describeWith('the netboot image', BUILD_TOOLS, () => {
  let files: { path: string; remove: () => void };
  // Builds the image as `krgadm image` does, but on the test machine, because lab nodes cannot reach a Debian
  // archive.
  const makeImage = (...added: string[]): void => {
    const env = { ...process.env, KRG_IMAGE_BASE: `${files.path}/debian` };
    execFileSync(join(SCRIPTS, 'make-image'), [`${files.path}/image`, ...added], { env, stdio: 'pipe' });
  };

  beforeAll(() => {
    files = machineFiles();
    makeImage();
  }, IMAGE_TIMEOUT_MS);
  afterAll(() => files.remove());

  test("runs another node's processes, and keeps its node ID after losing all state", async () => {
    execFileSync('sh', ['-ec', UNPACK_SCRIPT, 'sh', files.path, `${files.path}/image`], { stdio: 'pipe' });
    const roots = ['n1', 'n2'].map((node) => `${node}=${files.path}/tree`);
    const lab = await startLab({ nodes: 2, systemd: true, roots });
    const run = (node: string, argv: readonly string[]): Promise<string> =>
      lab.output(node, argv, CLEAN_ENVIRONMENT);
    try {
      await waitForBoot(lab, 'n1');
      await run('n1', ['krgadm', 'init', '--users', 'alice']);
      const allowOutput = await run('n1', ['krgadm', 'netboot', 'allow']);
      const args = `krg.at=10.77.0.1:7701 krg.authority=${/--authority (\S+)/.exec(allowOutput)?.[1] ?? ''}`;
      const joinCluster = async (): Promise<string | undefined> => {
        await waitForBoot(lab, 'n2');
        const joinRequest = lab.spawn('n2', ['sh', '-c', REQUEST_JOIN_SCRIPT, 'sh', args], {
          ...CLEAN_ENVIRONMENT,
          stdin: '',
        });
        const previousNode = await approveJoin(lab, 'krg-\\w+');
        expect(await joinRequest.result()).toMatchObject({ code: 0 });
        await awaitNodeState(lab, 2);
        return previousNode;
      };
      expect(await joinCluster()).toBe('new');

      await run('n1', ['sh', '-c', ADD_USER_SCRIPT]);
      const program = login(lab, 'n1', 'alice', `echo $$; exec krgrun --home sh -c '${COUNT_SCRIPT}'`);
      const pid = (await program.waitForOutput(/^(\d+)\n/))[1] ?? '';
      await program.waitForOutput(/^5 /m);
      await run('n1', ['migrate', pid, '2']);
      expect(await run('n1', ['krgps', '-o', 'pid,node'])).toMatch(new RegExp(`${pid} krg-`));
      await program.waitForOutput(/^25 /m);
      await run('n1', ['migrate', pid, 'home']);
      const { code, stdout } = await program.result();
      const expected = await run('n2', ['sh', '-c', COUNT_SCRIPT]);
      expect({ code, stdout }).toEqual({ code: 0, stdout: `${pid}\n${expected}\n` });
      const launched = login(lab, 'n1', 'alice', 'krgrun --node 2 cat /proc/1/comm /etc/hostname', {
        stdin: '',
      });
      expect(await launched.result()).toMatchObject({ code: 0 });

      await run('n2', ['sh', '-c', WIPE_STATE_SCRIPT]);
      await lab.kill('n2');
      await lab.boot('n2');
      expect(await joinCluster()).toBe('2');
    } finally {
      await lab.stop();
    }
  });

  describeWith('in an emulated machine', BOOT_TOOLS, () => {
    let lab: Lab;
    const krgadm = (...args: string[]): Promise<string> => lab.output('n1', ['krgadm', ...args]);
    const start = (args: string): ReturnType<Lab['spawn']> =>
      lab.spawn('n2', ['sh', '-c', `exec ${QEMU_COMMAND} ${args}`]);
    const installImage = (): Promise<string> =>
      lab.output('n1', [
        'sh',
        '-c',
        `mkdir -p ${NETBOOT_DIR} && cp -r ${files.path}/image/. ${NETBOOT_DIR}/`,
      ]);

    beforeAll(async () => {
      lab = await startLab({ nodes: 2, bare: true, shares: [`n1=${files.path}`, `n2=${files.path}`] });
      await lab.output('n2', ['sh', '-c', BRIDGE]);
      await krgadm('init');
      await installImage();
      await krgadm('netboot', 'start');
    });
    afterAll(() => lab.stop());

    test(
      "boots from the network, runs a user's program, and keeps its node ID across an image update",
      async () => {
        const machine = start('-machine q35 -boot n -device virtio-net-pci,netdev=lan,mac=52:54:00:99:00:01');
        await approveJoin(lab, 'krg-990001');
        await awaitNodeState(lab, 2);
        await lab.output('n1', ['sh', '-c', ADD_USER_SCRIPT]);
        // The PC has no account for the user. Only the emulated machine's kernel has this argument.
        const program =
          'krgrun --node krg-990001 sh -c "id -un; grep -c krg.authority= /proc/cmdline; echo saved >result"';
        const script = `cd && ${program} && cat result`;
        const ran = await lab.exec('n1', ['runuser', '-u', 'alice', '--', 'sh', '-c', script], {
          timeoutMs: BOOT_TIMEOUT_MS,
        });
        expect(ran).toMatchObject({ code: 0, stdout: 'alice\n1\nsaved\n' });
        makeImage('/etc/debian_version');
        await installImage();
        const updated = await lab.exec('n1', ['krgadm', 'netboot', 'update'], { timeoutMs: BOOT_TIMEOUT_MS });
        expect(updated).toMatchObject({
          code: 0,
          stdout: expect.stringMatching(/^krg-990001 is back/m) as string,
        });
        expect(await krgadm('netboot', 'update')).toMatch(/^no online node needs an update/);
        expect(nodeStates(await krgadm('nodes'))).toBe('1:online\n2:online');
        machine.kill();
      },
      3 * BOOT_TIMEOUT_MS,
    );

    test(
      'boots from a USB stick with UEFI and Secure Boot, and rejoins without a second approval',
      async () => {
        const script = await lab.output('n1', ['cat', '/run/krg/netboot/boot.ipxe']);
        const args = /krg\.at=\S+ krg\.authority=\S+/.exec(script)?.[0] ?? '';
        const iso = `${files.path}/krg.iso`;
        execFileSync(join(SCRIPTS, 'make-stick'), [`${files.path}/image`, iso, args], { stdio: 'pipe' });
        await lab.output('n2', ['cp', `${FIRMWARE}/OVMF_VARS_4M.ms.fd`, '/tmp/variables']);
        const boot = async (): Promise<ReturnType<typeof start>> => {
          await lab.output('n2', ['sh', '-c', TPM]);
          return start(
            [
              '-machine q35,smm=on -global driver=cfi.pflash01,property=secure,value=on',
              `-drive if=pflash,format=raw,unit=0,readonly=on,file=${FIRMWARE}/OVMF_CODE_4M.secboot.fd`,
              '-drive if=pflash,format=raw,unit=1,file=/tmp/variables',
              `-drive if=none,id=stick,format=raw,readonly=on,file=${iso}`,
              '-device qemu-xhci -device usb-storage,drive=stick,bootindex=1',
              '-device virtio-net-pci,netdev=lan,romfile=,mac=52:54:00:99:00:02',
              '-chardev socket,id=tpm,path=/tmp/tpm.ctrl -tpmdev emulator,id=tpm0,chardev=tpm -device tpm-crb,tpmdev=tpm0',
            ].join(' '),
          );
        };
        const machine = await boot();
        await approveJoin(lab, 'krg-990002', '--remember');
        await awaitNodeState(lab, 3);
        machine.kill();
        await awaitNodeState(lab, 3, 'unreachable');
        const rebooted = await boot();
        await awaitNodeState(lab, 3);
        rebooted.kill();
      },
      2 * BOOT_TIMEOUT_MS,
    );
  });
});
