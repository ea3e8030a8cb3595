// Chooses the barriers (file-barrier.ts) that the relayed frames of a migrated tree must wait for. A tree
// usually has a file server on its home node. A nested tree, which a guest has forked, uses the files of the
// guest's home node instead, and so do the tree's deputies.
import { setTimeout as delay } from 'node:timers/promises';
import type { Peers } from '../../cluster/rpc/peers';
import type { HomeRecord } from '../../platform/daemon/record-store';
import { coalesce, type Barrier } from './file-barrier';
import type { FileServers } from './file-servers';

/** Outlasts a restart of the serving node's agent. After that, the guests must still get their signals. */
export const FOREIGN_TIMEOUT_MS = 15_000;
const RETRY_DELAY_MS = 100;

/** The barriers for the two directions of a relay. Undefined where the receiver caches no files. */
export interface RelayBarriers {
  readonly toGuest?: Barrier | undefined;
  readonly toDeputies?: Barrier | undefined;
}

/** Asks the node `filesHome` for a barrier on its servers for the user `uid` on the node `target`. */
export async function passForeignBarrier(
  peers: Pick<Peers, 'call'>,
  filesHome: number,
  request: { readonly target: number; readonly uid: number },
): Promise<void> {
  const deadlineMs = performance.now() + FOREIGN_TIMEOUT_MS;
  while (request.target !== filesHome && performance.now() < deadlineMs) {
    if ((await peers.call(filesHome, 'FileBarrier', request, FOREIGN_TIMEOUT_MS)).ok) return;
    await delay(RETRY_DELAY_MS, undefined, { ref: false });
  }
}

/** Returns the barriers for the tree's current location. */
export function relayBarriers(
  { fileServers, peers }: { readonly fileServers: FileServers; readonly peers: Peers },
  { fileServer, filesHome, node, owner }: HomeRecord,
): RelayBarriers {
  if (fileServer !== undefined) {
    const server = fileServers.findServer(({ number }) => number === fileServer);
    return { toGuest: coalesce(async () => (await server)?.barrier.pass()) };
  }
  if (filesHome === undefined || node === peers.self.id) return {};
  const uid = owner?.kind === 'user' ? owner.credentials.uid : 0;
  const barrierFor = (target: number): Barrier =>
    coalesce(() => passForeignBarrier(peers, filesHome, { target, uid }));
  return { toGuest: barrierFor(node), toDeputies: barrierFor(peers.self.id) };
}
