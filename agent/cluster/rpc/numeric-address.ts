// Resolves node addresses for krg's C helper programs, which do no name resolution.
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';

/** Returns the IP address for a host name or IP address. Rejects if the name cannot be resolved. */
export async function resolveAddress(address: string): Promise<string> {
  return isIP(address) > 0 ? address : (await lookup(address)).address;
}
