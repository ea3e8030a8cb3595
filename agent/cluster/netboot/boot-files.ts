// What machines that boot from the network are given before kernel and initrd: a loader for their kind of firmware,
// and a script for it. The loaders are Debian's own, signed where Secure Boot wants that, and came with the image.
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * Where the file server listens, by TCP; by UDP it is TFTP's. No user can have it in the meantime when the agent is
 * down, and with it the machines that boot.
 */
export const FILE_PORT = 69;

/** Where machines are served: one of this machine's interfaces, with its address. */
export interface BootInterface {
  readonly interface: string;
  readonly address: string;
  readonly mac: string;
}

/** What the kernel of such a machine is told: where the cluster takes machines in, and how to know it. All of it is public. */
export interface JoinPoint {
  readonly address: string;
  readonly authority: string;
}

/** By the names that firmware asks for, and in the image; shim looks for its second stage by the name grubx64.efi. */
const LOADERS = {
  'undionly.kpxe': 'boot/undionly.kpxe',
  'shimx64.efi': 'boot/bootx64.efi',
  'grubx64.efi': 'boot/grubnetx64.efi',
} as const;
const IPXE_SCRIPT = 'boot.ipxe';

/** What the image has to have, as `krgadm image` makes it. */
export const IMAGE_FILES: readonly string[] = ['vmlinuz', 'initrd.img', ...Object.values(LOADERS)];

/** Puts them into a directory of their own, in place of what was there. `files`: HOST:PORT of the file server. */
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
 * The words after `dnsmasq` with which it gives no address away and only says what to boot, beside the DHCP server that
 * is there. An iPXE gets the script if it can HTTP and Linux, as its option 175 says; else a newer one, as other BIOSes.
 */
export function dnsmasqArguments(directory: string, bootInterface: BootInterface): string[] {
  const options: readonly (string | readonly [name: string, value: string])[] = [
    ['conf-file', '/dev/null'],
    ['pid-file', ''],
    ['log-facility', '-'],
    'keep-in-foreground',
    'quiet-dhcp',
    'quiet-tftp',
    'leasefile-ro',
    'bind-interfaces',
    ['interface', bootInterface.interface],
    ['except-interface', 'lo'],
    ['port', '0'],
    ['dhcp-range', `${bootInterface.address},proxy`],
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
    ['pxe-service', `tag:ipxe,X86PC,krg,${IPXE_SCRIPT}`],
    ['pxe-service', 'tag:!ipxe,X86PC,krg,undionly.kpxe'],
    // 7 and 9: firmware was made by two versions of the standard (RFC 4578, errata)
    ...['X86-64_EFI', 'BC_EFI'].flatMap((firmware) => [
      ['pxe-service', `tag:ipxe,${firmware},krg,${IPXE_SCRIPT}`] as const,
      ['pxe-service', `tag:!ipxe,${firmware},krg,shimx64.efi`] as const,
    ]),
  ];
  return options.map((option) => (typeof option === 'string' ? `--${option}` : `--${option.join('=')}`));
}
