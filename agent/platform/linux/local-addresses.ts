// Lists the local IP addresses.
import { networkInterfaces } from 'node:os';

interface InterfaceAddress {
  /** The name of the interface. An alias such as `eth0:1` counts as its interface. */
  readonly interface: string;
  readonly address: string;
  readonly netmask: string;
  /** False for a loopback or link-local address. */
  readonly isGlobal: boolean;
}

const withoutAlias = (name: string): string => name.replace(/:.*/, '');

// Lists the addresses of the interfaces that have a carrier. Throws if the system denies the query.
function listAddresses(): InterfaceAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses.map(({ address, netmask, internal, scopeid = 0 }) => ({
      interface: withoutAlias(name),
      address,
      netmask,
      isGlobal: !internal && scopeid === 0,
    })),
  );
}

/**
 * Returns the IPv4 addresses of the interfaces that have a carrier, or undefined if the system denies the
 * query, as some sandboxes do.
 */
export function readLocalAddresses(): Omit<InterfaceAddress, 'isGlobal'>[] | undefined {
  try {
    return listAddresses()
      .filter(({ address }) => !address.includes(':'))
      .map(({ address, interface: name, netmask }) => ({ address, interface: name, netmask }));
  } catch {
    return undefined;
  }
}

/** Returns the addresses that other machines can reach, which programs may therefore pass to their peers. */
export function globalAddresses(): string[] {
  return listAddresses().flatMap(({ address, isGlobal }) => (isGlobal ? [address] : []));
}
