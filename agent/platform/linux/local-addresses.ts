// Lists the IPv4 addresses of this machine.
import { networkInterfaces } from 'node:os';

/**
 * Returns the IPv4 addresses of the interfaces that have a carrier, or undefined if the system denies the
 * query, as some sandboxes do. An alias such as `eth0:1` counts as its interface.
 */
export function readLocalAddresses(): { address: string; interface: string; netmask: string }[] | undefined {
  try {
    return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
      addresses
        .filter(({ family }) => family === 'IPv4')
        .map(({ address, netmask }) => ({ address, interface: name.replace(/:.*/, ''), netmask })),
    );
  } catch {
    return undefined;
  }
}

/** Returns the name of the interface that has an IPv4 or IPv6 address, or undefined if no interface has. */
export function interfaceWith(address: string): string | undefined {
  const entries = Object.entries(networkInterfaces());
  return entries.find(([, all]) => all?.some((own) => own.address === address))?.[0].replace(/:.*/, '');
}
