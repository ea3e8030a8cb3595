// The DNS records (RFC 6763) by which a cluster that takes machines in is found on the local network, made
// and read. One that is not well-formed is not believed: anybody may answer there.

/** What is asked for. */
export const SERVICE = '_krg._tcp.local';

/** A cluster as a machine that is in none finds it. */
export interface DiscoveredCluster {
  /** The authority's name, such as `krg n1 3f2a9c1e`. */
  readonly name: string;
  /** Where machines join, HOST:PORT. */
  readonly at: string;
  /** SHA-256 of the authority's certificate in base64url: the last part of every token for it. */
  readonly authority: string;
}

/** As much of a DNS record as is read here. */
export interface ReceivedRecord {
  readonly type: string;
  readonly name: string;
  readonly data?: unknown;
}

/** A DNS record that is told. */
export type AdvertisedRecord = { readonly name: string; readonly ttl: number } & (
  | { readonly type: 'PTR' | 'A'; readonly data: string }
  | { readonly type: 'SRV'; readonly data: { readonly target: string; readonly port: number } }
  | { readonly type: 'TXT'; readonly data: string[] }
);

const TTL_S = 120; // what RFC 6762 has for records with an address
const MAX_LABEL_LENGTH = 63;
const NAME = /^[\w .-]{1,96}$/;
const JOIN_ADDRESS = /^[A-Za-z0-9][A-Za-z0-9.-]{0,252}:\d{1,5}$/;
const AUTHORITY = /^[\w-]{43}$/;

/** The answer to who asks for the service; `address` is where the host is, if that is an IPv4 address. */
export function buildRecords(
  { name, at, authority }: DiscoveredCluster,
  address: string | undefined,
): AdvertisedRecord[] {
  const instance = `${name.replaceAll('.', '-').slice(0, MAX_LABEL_LENGTH)}.${SERVICE}`;
  const [host = '', port = ''] = at.split(':');
  const target =
    // no name that the machine itself may have
    address === undefined ? host : `krg-${authority.slice(0, 8).replaceAll('_', '-').toLowerCase()}.local`;
  return [
    { type: 'PTR', name: SERVICE, ttl: TTL_S, data: instance },
    { type: 'SRV', name: instance, ttl: TTL_S, data: { target, port: Number(port) } },
    { type: 'TXT', name: instance, ttl: TTL_S, data: [`name=${name}`, `at=${at}`, `authority=${authority}`] },
    ...(address === undefined ? [] : [{ type: 'A' as const, name: target, ttl: TTL_S, data: address }]),
  ];
}

/** The clusters in an answer, whoever sent it. */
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
