// Skips the tests of the network proxy on machines that cannot create TUN devices. The kernels of most
// distributions support TUN.
import { closeSync, openSync } from 'node:fs';

function tunSkipReason(): string | undefined {
  try {
    closeSync(openSync('/dev/net/tun', 'r+'));
    return undefined;
  } catch (error) {
    return String(error);
  }
}

const skipReason = tunSkipReason();
if (skipReason !== undefined) console.warn(`krg-skip-ok: ${skipReason}`);

/** Jest's `test` function, or its skipping variant if /dev/net/tun is unavailable. */
export const withTun: typeof test = skipReason === undefined ? test : test['skip'];
