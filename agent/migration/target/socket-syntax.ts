// Checks the socket addresses and options in the description of an arriving tree. The source node supplies
// these strings, and krg-user-files applies them as root, so only short lists of numbers may pass.
import type { TreeDescription__Output } from '../../../proto';

const ADDRESS = /^((\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]{2,45}\]):\d{1,5})?$/;
const INODE = /^\d{1,10}$/;
const OPTIONS = /^\d{1,3}\.\d{1,3}=-?\d{1,10}(,\d{1,3}\.\d{1,3}=-?\d{1,10}){0,127}$/;

/** @throws if a string does not have the form in which a source node reports addresses and options */
export function assertSocketSyntax({
  sockets,
  socketOptions,
}: Pick<TreeDescription__Output, 'sockets' | 'socketOptions'>): void {
  // A connection to a Unix socket service has no local address, and names its peer by inode.
  const hasValidAddresses = sockets.every(({ local, remote }) =>
    local === '' ? INODE.test(remote) : ADDRESS.test(local) && ADDRESS.test(remote),
  );
  if (!hasValidAddresses || !socketOptions.every(({ options }) => OPTIONS.test(options)))
    throw new Error(
      'the description of the process tree is invalid: a socket address or option is malformed',
    );
}
