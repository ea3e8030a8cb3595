// Tests of a room's network need a kernel that makes TUNs, as those of most distributions do.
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

/** `test`, or what skips one where there is no TUN. */
export const withTun: typeof test = skipReason === undefined ? test : test['skip'];
