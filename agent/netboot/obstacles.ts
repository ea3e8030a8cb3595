// What keeps this machine from serving those that boot from the network, in a sentence. Nothing is started before it is known.
import { existsSync, statSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { ok, legacyRefuse, type Refusal, type Result } from '../../proto/errors';
import { execFile } from '../linux/child-process';
import { FILE_PORT, IMAGE_FILES, type Place } from './boot-files';
import { DNSMASQ } from './boot-servers';
import { askDhcp, type DhcpOffer } from './dhcp-question';

const LOOK_LIMIT_MS = 2000;
const ASKED_PORTS = [67, FILE_PORT, 4011]; // DHCP, TFTP and the files, PXE

/** An interface by its name, or the one with the address that other nodes dial. */
export function findPlace(wanted: string, ownAddress: string): Result<Place> {
  const places = Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ family, internal }) => family === 'IPv4' && !internal)
      .map(({ address, mac }) => ({ interface: name, address, mac })),
  );
  const found = places.find((place) =>
    wanted === '' ? place.address === ownAddress : place.interface === wanted,
  );
  if (found !== undefined) return ok(found);
  const those = places.map((place) => `${place.interface} (${place.address})`).join(', ') || 'none';
  return legacyRefuse(
    'bad-input',
    wanted === ''
      ? `no interface of this machine has the address ${ownAddress}: name one by --interface; there are ${those}`
      : `there is no interface ${wanted} with an IPv4 address; there are ${those}`,
  );
}

/** Undefined: nothing. Takes a few seconds, for others in the network have to answer. */
export async function findObstacle(place: Place, imageDirectory: string): Promise<Refusal | undefined> {
  const sentence =
    missingFiles(imageDirectory) ??
    takenPort(await listening(), place, ASKED_PORTS) ??
    wrongServers(await askDhcp(place), place);
  return sentence === undefined ? undefined : legacyRefuse('failed', sentence).error;
}

/** What is missing on this machine, in a sentence. After a loss of power a file may be there and empty. */
export function missingFiles(imageDirectory: string): string | undefined {
  const isThere = (name: string): boolean =>
    (statSync(join(imageDirectory, name), { throwIfNoEntry: false })?.size ?? 0) > 0;
  if (!IMAGE_FILES.every(isThere))
    return 'there is no system yet that machines could boot: krgadm image makes it, in some minutes';
  return existsSync(DNSMASQ)
    ? undefined
    : 'dnsmasq is not installed, and it tells machines what to boot: apt-get install dnsmasq-base';
}

// Without ss nobody knows, and dnsmasq will say that it has no port.
async function listening(): Promise<string> {
  const asked = execFile('ss', ['-H', '-t', '-u', '-l', '-n', '-p'], { timeout: LOOK_LIMIT_MS });
  return asked.then(
    ({ stdout }) => stdout,
    () => '',
  );
}

/** `sockets` as ss(8) lists them. One that is bound to another interface is in nobody's way. */
export function takenPort(sockets: string, place: Place, ports: readonly number[]): string | undefined {
  for (const line of sockets.split('\n')) {
    const [, host = '', device, port, program, pid] =
      /^\S+ .*?(\S+?)(?:%(\S+))?:(\d+)\s+\S+:\*(?:.*?\("([^"]*)",pid=(\d+))?/.exec(line) ?? [];
    const isSame =
      ['0.0.0.0', '*', place.address].includes(host) && [undefined, place.interface].includes(device);
    if (!isSame || !ports.includes(Number(port))) continue;
    const who = program === undefined ? 'another program' : `${program} (PID ${pid})`;
    return `${who} has port ${port} of this machine, which machines that boot ask: end it, or name another interface`;
  }
  return undefined;
}

/** Who gives addresses has to be there, and nobody else may say what to boot. */
export function wrongServers(offers: readonly DhcpOffer[], place: Place): string | undefined {
  const other = offers.find(({ saysWhatToBoot }) => saysWhatToBoot);
  if (other !== undefined)
    return `${other.server} already tells machines on ${place.interface} what to boot: end that first, or name another interface`;
  return offers.some(({ givesAddress }) => givesAddress)
    ? undefined
    : `no DHCP server answers on ${place.interface}, and machines that boot get their address from one`;
}
