// Two QEMU machines that boot Debian's stock kernel with systemd, and have krg's package installed. Unlike the nodes
// of a lab, each machine has a kernel of its own, and can therefore really suspend. The machines share one Ethernet
// link, and reach no other network.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { eventually } from './eventually';
import { debianTree } from './machines';
import { TestProcess } from './running';

export const QEMU = '/usr/bin/qemu-system-x86_64';
const BOOT_TIMEOUT_MS = 600_000; // QEMU emulates every instruction in software

// Sets the machine's address, and then runs the commands that arrive on the serial port, one Base64 line each. Each
// reply is a line with the exit status and the Base64 output.
const COMMAND_SERVER = `#!/bin/sh
until ip link set eth0 up; do sleep 1; done
ip address add "10.99.0.$(cat /proc/sys/kernel/hostname | tr -d n)/24" dev eth0
exec <>/dev/ttyS1 >&0
stty raw -echo clocal
echo ready
while read -r line; do
  sh -c "$(echo "$line" | base64 -d)" </dev/null >/run/reply 2>&1
  echo "$? $(base64 -w0 /run/reply)"
done
`;
const COMMAND_UNIT = `[Unit]
After=systemd-user-sessions.service
[Service]
ExecStart=/usr/local/sbin/test-commands
IgnoreSIGPIPE=no
`;
const BUILD_DISK = `cd "$1"; cp -a "$2" root; cp krg_*.deb root/krg.deb
  printf %s "$3" >root/usr/local/sbin/test-commands; chmod 755 root/usr/local/sbin/test-commands
  printf %s "$4" >root/etc/systemd/system/test-commands.service
  mount -t proc none root/proc
  chroot root sh -ec 'apt-get -qq install /krg.deb; rm /krg.deb /etc/hostname; systemctl add-wants multi-user.target test-commands.service'
  umount root/proc
  cp -L root/vmlinuz root/initrd.img .; /usr/sbin/mkfs.ext4 -q -d root disk 4G`;

/** Builds the kernel, the initramfs and the disk for `VirtualMachine.boot` in `directory`. */
export function buildMachineImage(directory: string): void {
  const env = { ...process.env, DPKG_DEB_COMPRESSOR_TYPE: 'none' };
  execFileSync(join(__dirname, '../../scripts/package'), ['--deb', directory], { stdio: 'pipe', env });
  const args = [directory, debianTree('bookworm', ['linux-image-amd64']), COMMAND_SERVER, COMMAND_UNIT];
  // Use new namespaces, so that the mount and any child processes disappear with the script.
  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child'];
  execFileSync('unshare', [...unshareFlags, 'sh', '-ec', BUILD_DISK, 'sh', ...args], { stdio: 'pipe' });
}

export class VirtualMachine {
  private constructor(
    private readonly qemu: TestProcess,
    private readonly send: (line: string) => void,
    private readonly replies: AsyncIterator<string, undefined>,
  ) {}

  /** Boots the machine n1 or n2, whose address is 10.99.0.1 or 10.99.0.2. Changes to the disk are discarded. */
  static async boot(directory: string, id: 1 | 2): Promise<VirtualMachine> {
    const path = (name: string): string => join(directory, name);
    const link = `local.type=unix,local.path=${path(`link${id}`)},remote.type=unix,remote.path=${path(`link${3 - id}`)}`;
    const qemu = new TestProcess(QEMU, [
      ...[
        '-accel',
        'tcg',
        '-cpu',
        'max,la57=off',
        '-m',
        '1536',
        '-nodefaults',
        '-no-reboot',
        '-display',
        'none',
      ],
      ...['-kernel', path('vmlinuz'), '-initrd', path('initrd.img'), '-append'],
      `root=/dev/vda rw console=ttyS0 quiet mitigations=off net.ifnames=0 systemd.hostname=n${id}`,
      ...['-drive', `file=${path('disk')},format=raw,if=virtio,snapshot=on`],
      ...[
        '-netdev',
        `dgram,id=link,${link}`,
        '-device',
        `virtio-net,netdev=link,romfile=,mac=52:54:00:00:00:0${id}`,
      ],
      ...['-serial', `file:${path(`console${id}`)}`, '-serial', `unix:${path(`commands${id}`)},server=on`],
      ...['-monitor', 'stdio'],
    ]);
    const tryConnect = async () => {
      const socket = connect(path(`commands${id}`));
      return once(socket, 'connect').then(
        () => socket,
        () => undefined,
      );
    };
    const socket = (await eventually(tryConnect, (connected) => connected !== undefined, BOOT_TIMEOUT_MS))!;
    const replies = createInterface(socket)[Symbol.asyncIterator]();
    await replies.next(); // ready
    return new VirtualMachine(qemu, (line) => void socket.write(line), replies);
  }

  /**
   * Runs a shell command as root, and returns the output without the final newline. Only one command may run at a time.
   *
   * @throws if the command fails
   */
  async run(command: string): Promise<string> {
    this.send(`${Buffer.from(command).toString('base64')}\n`);
    const { value: reply = 'none' } = await this.replies.next();
    const [status, encoded = ''] = reply.split(' ');
    const output = Buffer.from(encoded, 'base64').toString().trimEnd();
    if (status !== '0') throw new Error(`${command}: exit status ${status}: ${output}`);
    return output;
  }

  /** Resolves when the machine's kernel has suspended to RAM. */
  async waitUntilSuspended(timeoutMs: number): Promise<void> {
    const timer = setInterval(() => this.qemu.stdin.write('info status\n'), 1000);
    await this.qemu
      .waitForOutput(/VM status: paused \(suspended\)/, timeoutMs)
      .finally(() => clearInterval(timer));
  }

  wakeUp(): void {
    this.qemu.stdin.write('system_wakeup\n');
  }

  async stop(): Promise<void> {
    this.qemu.kill('SIGKILL');
    await this.qemu.result();
  }
}
