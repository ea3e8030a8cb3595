// Parses and classifies the sockets of a network namespace for the checks before a migration. Determines the
// peers of Unix sockets, identifies sockets that cannot migrate, and describes sockets for error messages.
import type { BoundSocket, UnixSocketInfo } from '../../../proto/generated/control';
import { readSocketTable, type InternetSocket, type NetworkSocket, type SocketFamily } from './proc/proc';

const INODE_COLUMN: Readonly<Record<SocketFamily, number>> = {
  raw: 9,
  raw6: 9,
  icmp: 9,
  icmp6: 9,
  packet: 8,
  netlink: 9,
};
/**
 * Describes a Unix socket connection to a service on the process's home node, the node where the process
 * started.
 */
export const SERVICE_DESCRIPTION = 'a connection to a service on the home node';
const PING_DESCRIPTION = 'a ping socket';
export const NETLINK_DESCRIPTION = 'a netlink socket';
const PACKET_TYPES = new Map([
  [2, 'datagram'],
  [5, 'seqpacket'],
]); // SOCK_DGRAM, SOCK_SEQPACKET

/**
 * Converts a hexadecimal address from /proc/net/icmp or icmp6 to a form such as "10.77.0.1:80". The input
 * consists of 32-bit groups in host byte order.
 */
export function formatAddress(hex: string): string {
  const [address = '', port = '0'] = hex.split(':');
  const bytes = Buffer.from(address, 'hex').swap32();
  const text =
    bytes.length === 4 ? bytes.join('.') : `[${(bytes.toString('hex').match(/.{4}/g) ?? []).join(':')}]`;
  return `${text}:${Number.parseInt(port, 16)}`;
}

/** Whether the socket is a Unix socket connection to a service, rather than an internet socket. */
export function isServiceConnection({ local }: Pick<NetworkSocket, 'local'>): boolean {
  return local === '';
}

/** Describes a socket as a noun phrase for error messages. */
export function describeSocket({ local, remote, state }: Record<keyof NetworkSocket, string>): string {
  if (isServiceConnection({ local })) return SERVICE_DESCRIPTION;
  if (state === 'ping') return PING_DESCRIPTION;
  return remote === '' ? `a socket on ${local}` : `a connection from ${local} to ${remote}`;
}

const LISTENING = 10;
// The kernel's TCP states FIN_WAIT1, FIN_WAIT2, LAST_ACK and CLOSING. SYN_SENT needs no state of its own,
// because the preflight refuses to migrate such a socket.
const WRITE_CLOSED_STATES: readonly number[] = [4, 5, 9, 11];

/** Describes a TCP or UDP socket that the helper krg-user-files has reported. */
export function parseInternetSocket({ tcpState: state, local, remote }: BoundSocket): InternetSocket {
  const connection =
    state === LISTENING ? `socket listening on ${local}` : `connection from ${local} to ${remote}`;
  return {
    local,
    remote,
    state: WRITE_CLOSED_STATES.includes(state) ? 'closed' : '',
    description: state !== 0 ? `a TCP ${connection}` : `a UDP socket on ${local}`,
  };
}

/** The raw, ping, packet and netlink sockets of a network namespace, by inode. */
export interface OtherSockets {
  /** A noun phrase for each socket, for error messages. */
  readonly descriptions: ReadonlyMap<number, string>;
  readonly pings: ReadonlyMap<number, NetworkSocket>;
}

/** Reads the raw, ping, packet and netlink sockets in the network namespace of process `pid`. */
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

export interface UnixSocket {
  readonly inode: number;
  /** The inode of the peer socket, or 0 if there is no peer. */
  readonly peer: number;
  readonly isListening: boolean;
  /** Also true after the peer has closed its end. */
  readonly isConnected: boolean;
  /** The number of connections that wait to be accepted. */
  readonly pendingConnections: number;
  /**
   * "datagram" or "seqpacket", or undefined for a stream socket. krg relays byte streams between nodes, and
   * cannot preserve message boundaries.
   */
  readonly packetType: string | undefined;
  /** The bound address, or empty if the socket is unbound. An abstract address starts with "@". */
  readonly path: string;
  /** The low 32 bits of the inode number of the file that the socket was bound to, if any. */
  readonly fileInode?: number | undefined;
}

/** Unix sockets by inode. */
export type UnixSockets = ReadonlyMap<number, UnixSocket>;

/** Indexes the Unix sockets that the helper krg-user-files has reported. */
export function parseUnixSockets(sockets: readonly UnixSocketInfo[]): UnixSockets {
  return new Map(
    sockets.map(({ inode, peer, type, isListening, isConnected, pendingConnections, name, fileInode }) => {
      const text = name.toString();
      const path = name[0] === 0 ? `@${text.slice(1)}` : text.replace(/\0$/, '');
      return [
        inode,
        {
          inode,
          peer,
          isListening,
          isConnected,
          pendingConnections,
          packetType: PACKET_TYPES.get(type),
          path,
          fileInode,
        },
      ];
    }),
  );
}

/**
 * Describes a Unix socket that cannot migrate because other processes on this machine reach the socket by its
 * address. Returns undefined for any other socket.
 */
export function describeUnmigratableUnixSocket({
  isListening,
  isConnected,
  packetType,
  path,
}: UnixSocket): string | undefined {
  if (isListening) return `a Unix socket listening on ${path || 'an unnamed address'}`;
  if (path === '') return undefined;
  if (packetType === 'datagram') return `a Unix datagram socket (${path})`;
  // A later listen(2) on another node would succeed, but no client on this node could connect.
  return isConnected ? undefined : `a Unix socket bound to ${path}`;
}

// The addresses of krg-netproxy, the relay that connects a migrated process to its home node's network and
// services. The proxy binds relative paths in the /run of the process's sandbox, and one abstract address for
// the connections that arriving processes bring along.
const NETPROXY_SOCKET_PATTERN = /^(?![@/]).|^@krg-netproxy$/;

/** Whether a peer address belongs to krg-netproxy, which stands in for a service on the home node. */
export function isNetproxySocket(path: string): boolean {
  return NETPROXY_SOCKET_PATTERN.test(path);
}

const SYSLOG_PATHS = new Set(['/dev/log', '/run/systemd/journal/dev-log']);

/**
 * Whether a socket is connected to syslog. Inside a sandbox (the namespaces of a migrated process),
 * krg-netproxy receives the log messages on a socket that does not appear in `all`.
 */
export function isLogSocket({ packetType, peer }: UnixSocket, all: UnixSockets, inSandbox: boolean): boolean {
  const other = all.get(peer);
  return (
    packetType === 'datagram' &&
    peer !== 0 &&
    (other === undefined ? inSandbox : SYSLOG_PATHS.has(other.path))
  );
}

// The addresses of X11 and Wayland servers, and the TCP ports of X11 forwarding by ssh -X.
const DISPLAY_SERVER_PATTERN = /^@?\/tmp\/\.X11-unix\/|\/wayland-\d+$|^(127\.0\.0\.1|\[::1\]):60\d\d$/;

/** Whether a peer's path or address belongs to a display server, which indicates a graphical program. */
export function isDisplayServer(peer: string): boolean {
  return DISPLAY_SERVER_PATTERN.test(peer);
}
