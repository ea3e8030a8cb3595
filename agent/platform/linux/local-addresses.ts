// Lists the local IP addresses. The kernel can block the query indefinitely, so a root agent uses an
// addon to run the query in another thread (native/interface-list/addon.c).
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';

interface InterfaceAddress {
  /** The name of the interface. An alias such as `eth0:1` counts as its interface. */
  readonly interface: string;
  readonly address: string;
  readonly netmask: string;
  /** False for a loopback or link-local address. */
  readonly isGlobal: boolean;
}

let readListing: (() => string | undefined) | undefined;

/**
 * Makes the functions of this module return the previous addresses while the kernel does not answer.
 *
 * @throws if the addon cannot be loaded
 */
export function loadInterfaceList(nativeDirectory: string): void {
  if (readListing !== undefined) return;
  const addon: { exports: unknown } = { exports: {} };
  process.dlopen(addon, join(nativeDirectory, 'krg-interface-list.node'));
  if (typeof addon.exports !== 'function')
    throw new Error('cannot start the thread that lists the addresses');
  readListing = addon.exports as () => string | undefined;
}

const withoutAlias = (name: string): string => name.replace(/:.*/, '');

// Lists the addresses of the interfaces that have a carrier. Throws if the system denies the query.
function listAddresses(): InterfaceAddress[] {
  if (readListing === undefined)
    return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
      addresses.map(({ address, netmask, internal, scopeid = 0 }) => ({
        interface: withoutAlias(name),
        address,
        netmask,
        isGlobal: !internal && scopeid === 0,
      })),
    );
  const listing = readListing();
  if (listing === undefined) throw new Error('cannot list the network interfaces');
  return [...listing.matchAll(/^(.+) (\S+) (\S+) (\d \d+)$/gm)].map(
    ([, name = '', address = '', netmask = '', loopbackAndScope]) => ({
      interface: withoutAlias(name),
      address,
      netmask,
      isGlobal: loopbackAndScope === '0 0',
    }),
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

/** Returns the name of the interface that has an IPv4 or IPv6 address, or undefined if no interface has. */
export function interfaceWith(address: string): string | undefined {
  return listAddresses().find((own) => own.address === address)?.interface;
}
