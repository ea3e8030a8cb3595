// Names every socket of the network namespace: which cannot move and what they are, and who the peers of Unix
// sockets are.
import { readSocketTable, type InternetSocket, type NetworkSocket, type SocketFamily } from './proc/proc';

const INODE_COLUMN: Readonly<Record<SocketFamily, number>> = {
  raw: 9,
  raw6: 9,
  icmp: 9,
  icmp6: 9,
  packet: 8,
  netlink: 9,
};
/** What is at the other end of such a connection, in a sentence. */
export const SERVICE_DESCRIPTION = 'a connection to a service on the home node';
const PING_DESCRIPTION = 'a ping socket';
export const NETLINK_DESCRIPTION = 'a netlink socket';
const PACKET_TYPES = new Map([
  ['2', 'datagram'],
  ['5', 'seqpacket'],
]); // SOCK_DGRAM, SOCK_SEQPACKET

/** "10.77.0.1:80" of the hex address in /proc/net/icmp: 32-bit groups in the machine's byte order. */
export function formatAddress(hex: string): string {
  const [address = '', port = '0'] = hex.split(':');
  const bytes = Buffer.from(address, 'hex').swap32();
  const text =
    bytes.length === 4 ? bytes.join('.') : `[${(bytes.toString('hex').match(/.{4}/g) ?? []).join(':')}]`;
  return `${text}:${Number.parseInt(port, 16)}`;
}

/** Whether it leads to a service by a Unix socket. */
export function isServiceConnection({ local }: Pick<NetworkSocket, 'local'>): boolean {
  return local === '';
}

/** Names one in a sentence. */
export function describeSocket({ local, remote, state }: Record<keyof NetworkSocket, string>): string {
  if (isServiceConnection({ local })) return SERVICE_DESCRIPTION;
  if (state === 'ping') return PING_DESCRIPTION;
  return remote === '' ? `a socket on ${local}` : `a connection from ${local} to ${remote}`;
}

const LISTENING = '10';
// By the kernel's numbers: SYN_SENT; FIN_WAIT1, FIN_WAIT2, LAST_ACK, CLOSING.
const STATES = new Map<string, NetworkSocket['state']>([
  ['2', 'connecting'],
  ...['4', '5', '9', '11'].map((state) => [state, 'closed'] as const),
]);

/** Of the words by which krg-user-files tells of one: its protocol, its state and its addresses. */
export function parseInternetSocket([
  protocol,
  state = '',
  local = '',
  remote = '',
]: readonly string[]): InternetSocket {
  const connection =
    state === LISTENING ? `socket listening on ${local}` : `connection from ${local} to ${remote}`;
  return {
    local,
    remote,
    state: STATES.get(state) ?? '',
    description: protocol === 'tcp' ? `a TCP ${connection}` : `a UDP socket on ${local}`,
  };
}

/** Sockets of a network namespace that are neither Unix sockets nor of TCP or UDP, by inode. */
export interface OtherSockets {
  /** What each is, in a sentence. */
  readonly descriptions: ReadonlyMap<number, string>;
  readonly pings: ReadonlyMap<number, NetworkSocket>;
}

/** Of the network that this process has. */
export function readOtherSockets(pid: number): OtherSockets {
  const descriptions = new Map<number, string>();
  const pings = new Map<number, NetworkSocket>();
  for (const [family, column] of Object.entries(INODE_COLUMN) as [SocketFamily, number][])
    for (const line of readSocketTable(pid, family)) {
      const columns = line.trim().split(/\s+/);
      const [, local = '', remote = ''] = columns;
      const inode = Number(columns[column]);
      const isPing = family.startsWith('icmp');
      descriptions.set(inode, isPing ? PING_DESCRIPTION : `a ${family.replace('6', '')} socket`);
      if (!isPing) continue;
      const isConnected = !/^0+:/.test(remote);
      pings.set(inode, {
        local: formatAddress(local),
        remote: isConnected ? formatAddress(remote) : '',
        state: 'ping',
      });
    }
  return { descriptions, pings };
}

/** A Unix socket. */
export interface UnixSocket {
  readonly inode: number;
  /** Inode of who it is connected with; 0: nobody. */
  readonly peer: number;
  readonly isListening: boolean;
  /** How many have connected to it and are not accepted yet. */
  readonly pendingConnections: number;
  /**
   * "datagram" or "seqpacket": messages, which a stream of bytes between nodes cannot carry; undefined for
   * streams.
   */
  readonly packetType: string | undefined;
  /** Empty, or as it was bound; an abstract one begins with "@". */
  readonly path: string;
}

/** By inode. */
export type UnixSockets = ReadonlyMap<number, UnixSocket>;

/** Reads what krg-user-files says of them: names are in hexadecimal digits, for they may have line breaks. */
export function parseUnixSockets(records: readonly string[]): UnixSockets {
  return new Map(
    records.map((record) => {
      const [inode, peer, type = '', listening, pendingConnections, name = ''] = record.split(' ');
      const isAbstract = name.startsWith('00');
      const path = Buffer.from(isAbstract ? name.slice(2) : name.replace(/00$/, ''), 'hex').toString();
      const socket = {
        inode: Number(inode),
        peer: Number(peer),
        isListening: listening === '1',
        pendingConnections: Number(pendingConnections),
        packetType: PACKET_TYPES.get(type),
        path: isAbstract ? `@${path}` : path,
      };
      return [socket.inode, socket];
    }),
  );
}

/** Why it cannot move: others reach it by its name, on this machine only. */
export function describeUnmigratableUnixSocket({
  isListening,
  packetType,
  path,
}: UnixSocket): string | undefined {
  if (isListening) return `a Unix socket listening on ${path || 'an unnamed address'}`;
  return packetType === 'datagram' && path !== '' ? `a Unix datagram socket (${path})` : undefined;
}

// krg-netproxy hears in a room's /run by names that begin there, and where programs come with their connections.
const NETPROXY_SOCKET_PATTERN = /^(?![@/]).|^@krg-netproxy$/;

/** Whether krg-netproxy stands there for a service of the room's home, as this name says of the other end. */
export function isNetproxySocket(path: string): boolean {
  return NETPROXY_SOCKET_PATTERN.test(path);
}

const SYSLOG_PATHS = new Set(['/dev/log', '/run/systemd/journal/dev-log']);

/** Whether programs write to the system's log by it. In a room it is krg-netproxy that hears there, out of sight. */
export function isLogSocket({ packetType, peer }: UnixSocket, all: UnixSockets, inSandbox: boolean): boolean {
  const other = all.get(peer);
  return (
    packetType === 'datagram' &&
    peer !== 0 &&
    (other === undefined ? inSandbox : SYSLOG_PATHS.has(other.path))
  );
}

// Those of X and Wayland, and of ssh -X, which passes them on.
const DISPLAY_SERVER_PATTERN = /^@?\/tmp\/\.X11-unix\/|\/wayland-\d+$|^(127\.0\.0\.1|\[::1\]):60\d\d$/;

/** Whether whoever is connected to this path or address shows something on a screen. */
export function isDisplayServer(peer: string): boolean {
  return DISPLAY_SERVER_PATTERN.test(peer);
}
