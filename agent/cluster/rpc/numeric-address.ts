// Addresses for native programs, which look up no names.
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';

/** The numeric address of a node for one that may be a name. Rejects when nobody knows the name. */
export async function resolveAddress(address: string): Promise<string> {
  return isIP(address) > 0 ? address : (await lookup(address)).address;
}
