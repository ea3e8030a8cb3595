// Keeps a rootless agent's port bound to the node's current address, which can change while the agent runs
// (agent/cluster/membership/own-address.ts). A root agent listens on all addresses instead.
import { isIP } from 'node:net';
import type { Logger } from '../../platform/daemon/log';
import { every } from '../../platform/daemon/ticker';
import { readLocalAddresses } from '../../platform/linux/local-addresses';
import { resolveAddress } from './numeric-address';
import type { PeerListener } from './peer-listener';
import type { Peers } from './peers';
import type { Roster } from './roster';

const RETRY_INTERVAL_MS = 1000;

/**
 * Opens a listener at this node's address, and reopens the listener whenever the address changes. With static
 * membership the address never changes.
 *
 * @param open binds the listener to a numeric address
 * @throws if the first attempt fails, unless the machine lacks the address. The agent must run in that case,
 *   so that it can wait for DHCP or accept `krgadm address set`.
 */
export async function listenAtOwnAddress(
  {
    peers,
    roster,
    log,
  }: { readonly peers: Peers; readonly roster: Roster | undefined; readonly log: Logger },
  open: (address: string) => Promise<PeerListener>,
): Promise<PeerListener> {
  if (roster === undefined) return open(peers.self.address);
  let bound: { readonly name: string; readonly numeric: string; readonly listener: PeerListener } | undefined;
  let isClosed = false;
  // A host name is resolved again only after the machine has lost the address, to avoid a query per second.
  const isCurrent = (): boolean =>
    bound?.name === peers.self.address &&
    (isIP(bound.name) > 0 ||
      readLocalAddresses()?.some(({ address }) => address === bound?.numeric) !== false);
  const rebind = async (): Promise<void> => {
    if (isClosed || isCurrent()) return;
    const name = peers.self.address;
    const numeric = await resolveAddress(name);
    if (numeric === bound?.numeric) return void (bound = { ...bound, name });
    bound?.listener.close();
    bound = undefined;
    try {
      bound = { name, numeric, listener: await open(numeric) };
    } catch (error) {
      if (!String(error).includes('EADDRNOTAVAIL')) throw error;
    }
    if (isClosed) bound?.listener.close();
  };
  await rebind();
  let queue = Promise.resolve();
  const enqueue = (): Promise<void> =>
    (queue = queue
      .then(rebind)
      .catch((error: unknown) => log.error({ error: String(error) }, 'cannot listen')));
  peers.on('moved', ({ id }) => id === peers.self.id && void enqueue());
  const stopRetrying = every(RETRY_INTERVAL_MS, log, enqueue);
  return {
    close: () => {
      isClosed = true;
      stopRetrying();
      bound?.listener.close();
    },
  };
}
