// Whose a connection from this machine is: a port on loopback is open to all users, and the kernel knows who has
// opened the other end.
import { readFileSync } from 'node:fs';
import { isIPv4 } from 'node:net';

export interface ConnectionEndpoints {
  readonly address: string;
  readonly port: number;
  readonly serverAddress: string;
  readonly serverPort: number;
}

type Owners = ReadonlyMap<string, number>;

const BATCH_DELAY_MS = 20;
const ESTABLISHED = '01';
const MAPPED = /^0{16}F{4}0{4}/; // an IPv6 address that stands for one of IPv4

let reading: Promise<Owners> | undefined;

/**
 * The user at the other end; undefined when nobody holds it any more. The kernel takes milliseconds for its list, so
 * all who come at about the same time are looked up in one.
 */
export async function connectionOwner(endpoints: ConnectionEndpoints): Promise<number | undefined> {
  reading ??= new Promise((resolve) =>
    setTimeout(() => {
      reading = undefined;
      resolve(readOwners(['/proc/net/tcp', '/proc/net/tcp6'].map(readTable).join('\n')));
    }, BATCH_DELAY_MS),
  );
  return (await reading).get(connectionKey(endpoints));
}

/**
 * The same for all in the text of /proc/net/tcp and tcp6, by `nameOf`. A connection whose program has gone is said to
 * be root's there, so only those that are established count.
 */
export function readOwners(table: string): Owners {
  const owners = new Map<string, number>();
  for (const line of table.split('\n')) {
    const [, local = '', remote = '', state, , , , uid] = line.trim().split(/\s+/, 8);
    if (state === ESTABLISHED)
      owners.set(`${local.replace(MAPPED, '')} ${remote.replace(MAPPED, '')}`, Number(uid));
  }
  return owners;
}

/** A connection in the words of the kernel, from its other end. Of both the whole: each alone others may have too. */
export function connectionKey({ address, port, serverAddress, serverPort }: ConnectionEndpoints): string {
  return `${kernelAddress(address, port)} ${kernelAddress(serverAddress, serverPort)}`;
}

// In the byte order of this machine.
function kernelAddress(address: string, port: number): string {
  const bytes = address.replace(/^::ffff:/, '');
  if (!isIPv4(bytes)) return 'not an IPv4 address';
  const reversed = bytes.split('.').reverse();
  return `${reversed.map((byte) => hex(Number(byte), 2)).join('')}:${hex(port, 4)}`;
}

function hex(value: number, digits: number): string {
  return value.toString(16).toUpperCase().padStart(digits, '0');
}

function readTable(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // a kernel without IPv6
  }
}
