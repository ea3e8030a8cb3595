// Finds the user who owns the client end of a loopback TCP connection, for krgview's access control. Any
// local user can connect to a loopback port, but the kernel lists the owner of each socket in /proc/net/tcp.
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
const MAPPED = /^0{16}F{4}0{4}/; // the prefix of an IPv4-mapped IPv6 address
const IPV6_LOOPBACK = '01000000'.padStart(32, '0');

let reading: Promise<Owners> | undefined;

/**
 * Returns the UID that owns the client socket, or undefined if the connection is no longer established.
 * Reading the kernel's socket table takes milliseconds, so calls within BATCH_DELAY_MS share one read.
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
 * Parses the text of /proc/net/tcp and /proc/net/tcp6 into a map from connectionKey() to UID. Only
 * established connections count, because the kernel reports UID 0 for a socket whose process has exited.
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

/**
 * Returns the local and remote address of the client's socket, in the notation of /proc/net/tcp. The key
 * needs both addresses and both ports, because other sockets can share either endpoint.
 */
export function connectionKey({ address, port, serverAddress, serverPort }: ConnectionEndpoints): string {
  return `${kernelAddress(address, port)} ${kernelAddress(serverAddress, serverPort)}`;
}

// Formats an IPv4 endpoint, or one on ::1, as /proc/net/tcp does: in hexadecimal, with the address in host (little-endian)
// byte order.
function kernelAddress(address: string, port: number): string {
  if (address === '::1') return `${IPV6_LOOPBACK}:${hex(port, 4)}`;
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
    return ''; // a kernel without IPv6 has no /proc/net/tcp6
  }
}
