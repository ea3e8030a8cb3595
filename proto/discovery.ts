// Builds and parses the DNS-SD records (RFC 6763) by which a new machine finds a cluster that accepts join
// requests on the local network. Malformed records are ignored, because any host on the network can reply.

/** The DNS-SD service type that a machine queries. */
export const SERVICE = '_krg._tcp.local';

/** A cluster, as discovered by a machine that has not joined yet. */
export interface DiscoveredCluster {
  /** The name of the cluster's certificate authority, such as `krg n1 3f2a9c1e`. */
  readonly name: string;
  /** The address for join requests, as HOST:PORT. */
  readonly at: string;
  /**
   * The SHA-256 of the authority's certificate in base64url, which is also the last part of every join token.
   */
  readonly authority: string;
}

/** The fields of a received DNS record that this module reads. */
export interface ReceivedRecord {
  readonly type: string;
  readonly name: string;
  readonly data?: unknown;
}

/** A DNS record to advertise. */
export type AdvertisedRecord = { readonly name: string; readonly ttl: number } & (
  | { readonly type: 'PTR' | 'A'; readonly data: string }
  | { readonly type: 'SRV'; readonly data: { readonly target: string; readonly port: number } }
  | { readonly type: 'TXT'; readonly data: string[] }
);

const TTL_S = 120; // RFC 6762's value for records that contain a host name
const MAX_LABEL_LENGTH = 63;
const NAME = /^[\w .-]{1,96}$/;
const JOIN_ADDRESS = /^[A-Za-z0-9][A-Za-z0-9.-]{0,252}:\d{1,5}$/;
const AUTHORITY = /^[\w-]{43}$/;

/** Builds the reply to a query for the service. `address` is the host's IPv4 address, if there is one. */
export function buildRecords(
  { name, at, authority }: DiscoveredCluster,
  address: string | undefined,
): AdvertisedRecord[] {
  const instance = `${name.replaceAll('.', '-').slice(0, MAX_LABEL_LENGTH)}.${SERVICE}`;
  const [host = '', port = ''] = at.split(':');
  const target =
    // Use a name that cannot collide with the machine's own host name.
    address === undefined ? host : `krg-${authority.slice(0, 8).replaceAll('_', '-').toLowerCase()}.local`;
  return [
    { type: 'PTR', name: SERVICE, ttl: TTL_S, data: instance },
    { type: 'SRV', name: instance, ttl: TTL_S, data: { target, port: Number(port) } },
    { type: 'TXT', name: instance, ttl: TTL_S, data: [`name=${name}`, `at=${at}`, `authority=${authority}`] },
    ...(address === undefined ? [] : [{ type: 'A' as const, name: target, ttl: TTL_S, data: address }]),
  ];
}

/** Extracts the clusters from a reply. The sender is not authenticated. */
export function parseClusters(records: readonly ReceivedRecord[]): DiscoveredCluster[] {
  return records
    .filter((record) => record.type === 'TXT' && record.name.endsWith(`.${SERVICE}`))
    .flatMap(({ data }) => {
      const texts: readonly unknown[] = Array.isArray(data) ? data : [data];
      const values = new Map(
        texts
          .map((text) => /^(\w+)=(.*)$/.exec(String(text))?.slice(1) as [string, string] | undefined)
          .filter((pair) => pair !== undefined),
      );
      const [name = '', at = '', authority = ''] = ['name', 'at', 'authority'].map((key) => values.get(key));
      return NAME.test(name) && JOIN_ADDRESS.test(at) && AUTHORITY.test(authority)
        ? [{ name, at, authority }]
        : [];
    });
}
