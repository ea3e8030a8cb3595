// What keeps this machine from serving those that boot from the network, in a sentence. Nothing is started before it is known.
import { existsSync, statSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ok, legacyRefuse, type Refusal, type Result } from '../../../proto/errors';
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
  return legacyRefuse(
    'bad-input',
    wanted === ''
      ? `no interface of this machine has the address ${ownAddress}: name one by --interface; there are ${available}`
      : `there is no interface ${wanted} with an IPv4 address; there are ${available}`,
  );
}

/** Undefined: nothing. Takes a few seconds, for others in the network have to answer. */
export async function checkPrerequisites(
  bootInterface: BootInterface,
  imageDirectory: string,
): Promise<Refusal | undefined> {
  const message =
    missingFilesReason(imageDirectory) ??
    portConflictReason(await listListeningSockets(), bootInterface, REQUIRED_PORTS) ??
    dhcpProblemReason(await probeDhcp(bootInterface), bootInterface);
  return message === undefined ? undefined : legacyRefuse('failed', message).error;
}

/** What is missing on this machine, in a sentence. After a loss of power a file may be there and empty. */
export function missingFilesReason(imageDirectory: string): string | undefined {
  const isPresent = (name: string): boolean =>
    (statSync(join(imageDirectory, name), { throwIfNoEntry: false })?.size ?? 0) > 0;
  if (!IMAGE_FILES.every(isPresent))
    return 'there is no system yet that machines could boot: krgadm image makes it, in some minutes';
  return existsSync(DNSMASQ)
    ? undefined
    : 'dnsmasq is not installed, and it tells machines what to boot: apt-get install dnsmasq-base';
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
): string | undefined {
  for (const line of sockets.split('\n')) {
    const [, host = '', device, port, program, pid] =
      /^\S+ .*?(\S+?)(?:%(\S+))?:(\d+)\s+\S+:\*(?:.*?\("([^"]*)",pid=(\d+))?/.exec(line) ?? [];
    const isSame =
      ['0.0.0.0', '*', bootInterface.address].includes(host) &&
      [undefined, bootInterface.interface].includes(device);
    if (!isSame || !ports.includes(Number(port))) continue;
    const portOwner = program === undefined ? 'another program' : `${program} (PID ${pid})`;
    return `${portOwner} has port ${port} of this machine, which machines that boot ask: end it, or name another interface`;
  }
  return undefined;
}

/** Who gives addresses has to be there, and nobody else may say what to boot. */
export function dhcpProblemReason(
  offers: readonly DhcpOffer[],
  bootInterface: BootInterface,
): string | undefined {
  const other = offers.find(({ offersBootFile }) => offersBootFile);
  if (other !== undefined)
    return `${other.server} already tells machines on ${bootInterface.interface} what to boot: end that first, or name another interface`;
  return offers.some(({ givesAddress }) => givesAddress)
    ? undefined
    : `no DHCP server answers on ${bootInterface.interface}, and machines that boot get their address from one`;
}
