// What keeps this machine from serving those that boot from the network, in a sentence. Nothing is started before it is known.
import { existsSync, statSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ok, refusal, refuse, type Refusal, type Result } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';
import { FILE_PORT, IMAGE_FILES, type BootInterface } from './boot-files';
import { DNSMASQ } from './boot-servers';
import { probeDhcp, type DhcpOffer } from './dhcp-probe';

const SS_TIMEOUT_MS = 2000;
const REQUIRED_PORTS = [67, FILE_PORT, 4011]; // DHCP, TFTP and the files, PXE

/** An interface by its name, or the one with the address that other nodes dial. */
export function findBootInterface(wanted: string, ownAddress: string): Result<BootInterface> {
  const interfaces = Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ family, internal }) => family === 'IPv4' && !internal)
      .map(({ address, mac }) => ({ interface: name, address, mac })),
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

/** Undefined: nothing. Takes a few seconds, for others in the network have to answer. */
export async function checkPrerequisites(
  bootInterface: BootInterface,
  imageDirectory: string,
): Promise<Refusal | undefined> {
  return (
    missingFilesReason(imageDirectory) ??
    portConflictReason(await listListeningSockets(), bootInterface, REQUIRED_PORTS) ??
    dhcpProblemReason(await probeDhcp(bootInterface), bootInterface)
  );
}

/** What is missing on this machine, in a sentence. After a loss of power a file may be there and empty. */
export function missingFilesReason(imageDirectory: string): Refusal | undefined {
  const isPresent = (name: string): boolean =>
    (statSync(join(imageDirectory, name), { throwIfNoEntry: false })?.size ?? 0) > 0;
  if (!IMAGE_FILES.every(isPresent)) return refusal('boot-image-missing');
  return existsSync(DNSMASQ) ? undefined : refusal('dnsmasq-missing');
}

// Without ss nobody knows, and dnsmasq will say that it has no port.
async function listListeningSockets(): Promise<string> {
  const result = execFile('ss', ['-H', '-t', '-u', '-l', '-n', '-p'], { timeout: SS_TIMEOUT_MS });
  return result.then(
    ({ stdout }) => stdout,
    () => '',
  );
}

/** `sockets` as ss(8) lists them. One that is bound to another interface is in nobody's way. */
export function portConflictReason(
  sockets: string,
  bootInterface: BootInterface,
  ports: readonly number[],
): Refusal | undefined {
  for (const line of sockets.split('\n')) {
    const [, host = '', device, port, program, pid] =
      /^\S+ .*?(\S+?)(?:%(\S+))?:(\d+)\s+\S+:\*(?:.*?\("([^"]*)",pid=(\d+))?/.exec(line) ?? [];
    const isSame =
      ['0.0.0.0', '*', bootInterface.address].includes(host) &&
      [undefined, bootInterface.interface].includes(device);
    if (!isSame || !ports.includes(Number(port))) continue;
    const portOwner = program === undefined ? 'another program' : `${program} (PID ${pid})`;
    return refusal('netboot-port-in-use', { port: Number(port), program: portOwner });
  }
  return undefined;
}

/** Who gives addresses has to be there, and nobody else may say what to boot. */
export function dhcpProblemReason(
  offers: readonly DhcpOffer[],
  bootInterface: BootInterface,
): Refusal | undefined {
  const other = offers.find(({ offersBootFile }) => offersBootFile);
  if (other !== undefined)
    return refusal('other-boot-server', { server: other.server, name: bootInterface.interface });
  return offers.some(({ givesAddress }) => givesAddress)
    ? undefined
    : refusal('no-dhcp-server', { name: bootInterface.interface });
}
