// Checks that run before `krgadm netboot start` starts any server: the boot image and dnsmasq must exist, the
// ports must be free, and the network must have exactly one DHCP server and no other PXE server. Each check returns a
// refusal for the administrator, or undefined on success.
import { existsSync, statSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ok, refusal, refuse, type Refusal, type Result } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';
import { FILE_PORT, IMAGE_FILES, type BootInterface } from './boot-files';
import { DNSMASQ } from './boot-servers';
import { probeDhcp, type DhcpOffer } from './dhcp-probe';

const SS_TIMEOUT_MS = 2000;
const REQUIRED_PORTS = [67, FILE_PORT, 4011]; // 67: DHCP; FILE_PORT: TFTP and HTTP; 4011: proxy DHCP
// The columns of ss(8): protocol, state, two queue lengths, HOST[%DEVICE]:PORT, peer and processes. Process names
// are not escaped, so a local user controls whole lines, and the pattern must take linear time on any text.
const SOCKET_LINE = /^(?:\S+ +){4}([^\s%]+)(?:%(\S+))?:(\d+) +\S+ *(.*)/s;

/**
 * Finds the IPv4 interface named `wanted`. If `wanted` is empty, finds the interface with `ownAddress`, the
 * address that other nodes dial.
 */
export function findBootInterface(wanted: string, ownAddress: string): Result<BootInterface> {
  const interfaces = Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ family, internal }) => family === 'IPv4' && !internal)
      .map(({ address, cidr, mac }) => ({ interface: name, address, cidr: cidr ?? `${address}/32`, mac })),
  );
  const found = interfaces.find((bootInterface) =>
    wanted === '' ? bootInterface.address === ownAddress : bootInterface.interface === wanted,
  );
  if (found !== undefined) return ok(found);
  const available =
    interfaces.map((bootInterface) => `${bootInterface.interface} (${bootInterface.address})`).join(', ') ||
    'none';
  return wanted === ''
    ? refuse('no-interface-with-address', { address: ownAddress, available })
    : refuse('interface-not-found', { name: wanted, available });
}

/**
 * Returns the first unmet prerequisite, or undefined. Takes a few seconds, because the DHCP probe waits for
 * replies.
 */
export async function checkPrerequisites(
  bootInterface: BootInterface,
  imageDirectory: string,
  assignsAddresses: boolean,
): Promise<Refusal | undefined> {
  return (
    missingFilesReason(imageDirectory) ??
    portConflictReason(await listListeningSockets(), bootInterface, REQUIRED_PORTS) ??
    dhcpProblemReason(await probeDhcp(bootInterface), bootInterface, assignsAddresses)
  );
}

/**
 * Returns a refusal if the boot image or dnsmasq is missing. An empty image file, which a power loss can
 * leave behind, counts as missing.
 */
export function missingFilesReason(imageDirectory: string): Refusal | undefined {
  const isPresent = (name: string): boolean =>
    (statSync(join(imageDirectory, name), { throwIfNoEntry: false })?.size ?? 0) > 0;
  if (!IMAGE_FILES.every(isPresent)) return refusal('boot-image-missing');
  return existsSync(DNSMASQ) ? undefined : refusal('dnsmasq-missing');
}

// Returns the empty string if ss(8) fails. A port conflict then surfaces later, when a server starts.
async function listListeningSockets(): Promise<string> {
  const result = execFile('ss', ['-H', '-t', '-u', '-l', '-n', '-p'], { timeout: SS_TIMEOUT_MS });
  return result.then(
    ({ stdout }) => stdout,
    () => '',
  );
}

/**
 * Returns a refusal if another program has bound one of the ports. Sockets bound to a different interface or
 * address do not conflict.
 *
 * @param sockets the output of ss(8)
 */
export function portConflictReason(
  sockets: string,
  bootInterface: BootInterface,
  ports: readonly number[],
): Refusal | undefined {
  for (const line of sockets.split('\n')) {
    const [, host = '', device, port, holders = ''] = SOCKET_LINE.exec(line) ?? [];
    const isSame =
      ['0.0.0.0', '*', bootInterface.address].includes(host) &&
      [undefined, bootInterface.interface].includes(device);
    if (!isSame || !ports.includes(Number(port))) continue;
    const [, program, pid] = /^users:\(\("([^"]*)",pid=(\d+)/.exec(holders) ?? [];
    const portOwner =
      program === undefined ? 'another program' : `${program.replace(/\p{Cc}/gu, '?')} (PID ${pid})`;
    return refusal('netboot-port-in-use', { port: Number(port), program: portOwner });
  }
  return undefined;
}

/**
 * Returns a refusal if another server already offers a boot file, or unless exactly one side assigns the
 * addresses: either krg (`assignsAddresses`) or another DHCP server.
 */
export function dhcpProblemReason(
  offers: readonly DhcpOffer[],
  bootInterface: BootInterface,
  assignsAddresses: boolean,
): Refusal | undefined {
  const other = offers.find(({ offersBootFile }) => offersBootFile);
  if (other !== undefined)
    return refusal('other-boot-server', { server: other.server, name: bootInterface.interface });
  const server = offers.find(({ givesAddress }) => givesAddress)?.server;
  const name = bootInterface.interface;
  if (server === undefined) return assignsAddresses ? undefined : refusal('no-dhcp-server', { name });
  return assignsAddresses ? refusal('other-dhcp-server', { server, name }) : undefined;
}
