// Chooses and validates the addresses that `krgadm netboot start --dhcp` assigns to booting machines.
import { isIPv4 } from 'node:net';
import { ok, refuse, type Result } from '../../../proto/errors';

/** An inclusive range of IPv4 addresses. */
export interface DhcpRange {
  readonly first: string;
  readonly last: string;
}

/** The default range stays within the /24 network of the node's own address. */
const MAX_DEFAULT_BLOCK_SIZE = 256;

const toNumber = (address: string): number => Buffer.from(address.split('.').map(Number)).readUInt32BE();
const toAddress = (value: number): string => [24, 16, 8, 0].map((shift) => (value >>> shift) & 255).join('.');

/** Formats a range as `FIRST-LAST`, which {@link chooseDhcpRange} accepts. */
export const formatDhcpRange = ({ first, last }: DhcpRange): string => `${first}-${last}`;

/**
 * Returns the range to serve on an interface. The range must lie in the interface's subnet, and must not
 * contain the interface's own address.
 *
 * @param cidr the interface's address and prefix length, such as `10.0.0.1/24`
 * @param wanted `FIRST-LAST`, or empty for the half of the subnet that does not contain the interface's
 *   address
 */
export function chooseDhcpRange(cidr: string, wanted: string): Result<DhcpRange> {
  const [address = '', prefixLength] = cidr.split('/');
  const [own, size] = [toNumber(address), 2 ** (32 - Number(prefixLength))];
  const ends = wanted === '' ? otherHalf(own, Math.min(size, MAX_DEFAULT_BLOCK_SIZE)) : wanted.split('-');
  const [first = '', last = ''] = ends;
  const invalid = (reason: string): Result<DhcpRange> =>
    refuse('invalid-dhcp-range', { range: ends.join('-'), reason });
  if (ends.length !== 2 || !ends.every(isIPv4)) return invalid('expected two IPv4 addresses, FIRST-LAST');
  const [from, to, network] = [toNumber(first), toNumber(last), own - (own % size)];
  if (from > to) return invalid('the range is empty');
  if (from <= network || to >= network + size - 1)
    return invalid(`the addresses must be host addresses in the subnet of ${cidr}`);
  if (from <= own && own <= to) return invalid(`the range contains this node's address, ${address}`);
  return ok({ first, last });
}

// Omits the block's network and broadcast addresses.
function otherHalf(own: number, blockSize: number): string[] {
  const start = own - (own % blockSize);
  const middle = start + Math.floor(blockSize / 2);
  return (own < middle ? [middle, start + blockSize - 2] : [start + 1, middle - 1]).map(toAddress);
}
