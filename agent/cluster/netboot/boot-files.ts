// Generates the TFTP directory and the dnsmasq arguments with which the CA node boots PXE clients. Before
// the kernel and initrd, a client fetches a boot loader for its firmware type and a script for that loader.
// The loaders are Debian's builds, signed where Secure Boot requires a signature, and come from the image
// that `krgadm image` builds.
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { DhcpRange } from './dhcp-range';

/**
 * The TCP port of the HTTP file server; UDP port 69 is TFTP. The port is privileged, so no user can bind the
 * port while the agent is down and take control of booting machines.
 */
export const FILE_PORT = 69;

/** The local network interface on which PXE clients are served. */
export interface BootInterface {
  readonly interface: string;
  readonly address: string;
  /** The address with its prefix length, such as `10.0.0.1/24`. */
  readonly cidr: string;
  readonly mac: string;
}

/**
 * The cluster's join address and CA fingerprint, passed on the kernel command line of netbooted machines.
 * Both values are public.
 */
export interface JoinPoint {
  readonly address: string;
  readonly authority: string;
}

/**
 * Maps the file names that clients request to paths in the image. The UEFI shim loader looks for its second
 * stage under the name grubx64.efi.
 */
const LOADERS = {
  'undionly.kpxe': 'boot/undionly.kpxe',
  'shimx64.efi': 'boot/bootx64.efi',
  'grubx64.efi': 'boot/grubnetx64.efi',
} as const;
const IPXE_SCRIPT = 'boot.ipxe';

/** The files that the image from `krgadm image` must contain. */
export const IMAGE_FILES: readonly string[] = ['vmlinuz', 'initrd.img', ...Object.values(LOADERS)];

/**
 * Replaces the contents of `directory` with the boot loaders and their scripts.
 *
 * @param image the directory of the boot image
 * @param fileServer the HOST:PORT of the HTTP file server
 */
export function writeBootFiles(
  directory: string,
  image: string,
  fileServer: string,
  { address, authority }: JoinPoint,
): void {
  const kernelArguments = `krg.at=${address} krg.authority=${authority}`;
  const texts = {
    [IPXE_SCRIPT]: [
      '#!ipxe',
      `kernel http://${fileServer}/vmlinuz initrd=initrd.img ${kernelArguments}`,
      `initrd http://${fileServer}/initrd.img`,
      'boot',
    ],
    'grub/grub.cfg': [
      `linux (http,${fileServer})/vmlinuz ${kernelArguments}`,
      `initrd (http,${fileServer})/initrd.img`,
      'boot',
    ],
  };
  rmSync(directory, { recursive: true, force: true });
  for (const [name, lines] of Object.entries(texts)) {
    const file = join(directory, name);
    mkdirSync(dirname(file), { recursive: true, mode: 0o755 });
    writeFileSync(file, `${lines.join('\n')}\n`, { mode: 0o644 });
  }
  for (const [name, file] of Object.entries(LOADERS)) cpSync(join(image, file), join(directory, name));
}

/**
 * Returns the arguments that run dnsmasq as a DHCP and TFTP server. Without a `range`, dnsmasq is a proxy DHCP
 * server, which supplies only boot information while the network's own DHCP server assigns the addresses.
 * With a `range`, dnsmasq assigns the addresses too, and records the leases in its working directory.
 *
 * An iPXE client receives the boot script directly if DHCP option 175 shows support for HTTP and Linux
 * kernels. Any other iPXE client first receives a newer loader, as plain firmware does.
 */
export function dnsmasqArguments(
  directory: string,
  bootInterface: BootInterface,
  range?: DhcpRange,
): string[] {
  const options: readonly DnsmasqOption[] = [
    ['conf-file', '/dev/null'],
    ['pid-file', ''],
    ['log-facility', '-'],
    'keep-in-foreground',
    'quiet-dhcp',
    'quiet-tftp',
    'bind-interfaces',
    ['interface', bootInterface.interface],
    ['except-interface', 'lo'],
    ['port', '0'],
    'dhcp-no-override',
    'enable-tftp',
    ['tftp-root', directory],
    ['tftp-max', '500'],
    ['dhcp-match', 'set:http,175,19'],
    ['dhcp-match', 'set:pxe,175,33'],
    ['dhcp-match', 'set:bzimage,175,24'],
    ['dhcp-match', 'set:efi,175,36'],
    ['tag-if', 'set:ipxe,tag:http,tag:pxe,tag:bzimage'],
    ['tag-if', 'set:ipxe,tag:http,tag:efi'],
    ...(range === undefined ? proxyOptions(bootInterface) : serverOptions(range)),
  ];
  return options.map((option) => (typeof option === 'string' ? `--${option}` : `--${option.join('=')}`));
}

type DnsmasqOption = string | readonly [name: string, value: string];

function serverOptions({ first, last }: DhcpRange): DnsmasqOption[] {
  return [
    ['dhcp-range', `${first},${last},12h`],
    ['dhcp-leasefile', 'leases'],
    ['dhcp-match', 'set:bios,option:client-arch,0'],
    ['dhcp-match', 'set:uefi,option:client-arch,7'],
    ['dhcp-match', 'set:uefi,option:client-arch,9'],
    ['dhcp-boot', `tag:ipxe,${IPXE_SCRIPT}`],
    ['dhcp-boot', 'tag:!ipxe,tag:bios,undionly.kpxe'],
    ['dhcp-boot', 'tag:!ipxe,tag:uefi,shimx64.efi'],
  ];
}

function proxyOptions({ address }: BootInterface): DnsmasqOption[] {
  return [
    ['dhcp-range', `${address},proxy`],
    'leasefile-ro',
    ['pxe-service', `tag:ipxe,X86PC,krg,${IPXE_SCRIPT}`],
    ['pxe-service', 'tag:!ipxe,X86PC,krg,undionly.kpxe'],
    // Client architectures 7 and 9 both occur for x86-64 UEFI, because RFC 4578 and its errata disagree.
    ...['X86-64_EFI', 'BC_EFI'].flatMap((firmware) => [
      ['pxe-service', `tag:ipxe,${firmware},krg,${IPXE_SCRIPT}`] as const,
      ['pxe-service', `tag:!ipxe,${firmware},krg,shimx64.efi`] as const,
    ]),
  ];
}
