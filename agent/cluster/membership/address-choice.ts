// Decides which of the machine's IPv4 addresses a node announces to the cluster, for example after DHCP has
// assigned a new address. Does no I/O; own-address.ts applies the decision.
import { isIPv4 } from 'node:net';

/** An IPv4 address of this machine. */
export interface LocalAddress {
  readonly address: string;
  readonly interface: string;
  readonly netmask: string;
}

/** The node's address. The interface and netmask are empty if the agent has never seen the address. */
export interface AddressState extends LocalAddress {
  /** The address from krg.toml or `krgadm address set`, which wins whenever the machine has it. */
  readonly preferred: string;
}

/** Returns true for a host name or a loopback address. DNS or the kernel keeps such an address valid. */
export function isFixedAddress(address: string): boolean {
  return !isIPv4(address) || address.startsWith('127.');
}

/** Returns the addresses that other machines might reach: neither loopback nor link-local. */
export function routableAddresses(local: readonly LocalAddress[]): LocalAddress[] {
  return local.filter(({ address }) => !/^(127|169\.254)\./.test(address));
}

/**
 * Chooses the node's address. A lost address is replaced only by an address on the same interface or in the
 * same subnet, so that a node with an unplugged cable does not announce the address of a container bridge.
 *
 * @returns undefined if the address is lost and there is no replacement, or more than one
 */
export function chooseAddress(state: AddressState, local: readonly LocalAddress[]): LocalAddress | undefined {
  if (isFixedAddress(state.preferred)) return { address: state.preferred, interface: '', netmask: '' };
  const find = (wanted: string): LocalAddress | undefined => local.find(({ address }) => address === wanted);
  const kept = find(state.preferred) ?? find(state.address);
  if (kept !== undefined) return kept;
  const routable = routableAddresses(local);
  const onInterface = routable.filter((candidate) => candidate.interface === state.interface);
  const inSubnet = ({ address, netmask }: LocalAddress): boolean =>
    subnetOf(address, netmask) === subnetOf(state.address, netmask);
  const candidates = [onInterface.filter(inSubnet), onInterface, routable.filter(inSubnet)].find(
    ({ length }) => length > 0,
  );
  return candidates?.length === 1 ? candidates[0] : undefined;
}

function subnetOf(address: string, netmask: string): string {
  const mask = netmask.split('.').map(Number);
  return address
    .split('.')
    .map((byte, index) => Number(byte) & (mask[index] ?? 0))
    .join('.');
}
