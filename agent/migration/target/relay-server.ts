// The remote node's end of the relay: the connection over which a home node exchanges streams and signals
// with a guest, its migrated process tree. The home node connects only after the commit, so a relay
// connection also resumes a tree that is still paused.
import type { TLSSocket } from 'node:tls';
import { homeNode } from '../../../proto/pid';
import { decideJoin } from '../protocol/target-copy';
import type { AgentContext } from '../../context';
import { encodeRefused, FRAME, readJoin, type JoinTarget } from '../../platform/wire/frames';
import { RelaySocket } from '../../cluster/rpc/relay-socket';
import type { IncomingMigrations } from './incoming-migrations';

const JOIN_TIMEOUT_MS = 3000; // A legitimate client sends JOIN immediately.

/** Looks up, by cluster-wide PID, the trees that are frozen on this node for an outgoing migration. */
interface FrozenTreeLookup {
  frozenGeneration(pid: number): number | undefined;
  queryHomeSoon(pid: number): void;
}

/** A relay connection, and the ID of the node named in the peer's certificate. */
interface RelayPeer {
  readonly socket: TLSSocket;
  readonly node: number;
}

/**
 * Accepts a relay connection. The first frame must be a JOIN that names the tree. The peer must be the tree's
 * home node, because the connection gives access to the tree's streams and signals. The `Guest` object
 * handles all later frames.
 */
export function attachRelay(
  agent: Pick<AgentContext, 'guests' | 'peers'>,
  frozen: FrozenTreeLookup,
  incomingMigrations: IncomingMigrations,
  { socket, node }: RelayPeer,
): void {
  const relay = new RelaySocket(socket);
  const timer = setTimeout(() => relay.close(), JOIN_TIMEOUT_MS);
  relay.once('close', () => clearTimeout(timer));
  relay.once('frame', (frame) => {
    clearTimeout(timer);
    if (frame.type !== FRAME.join) return relay.close();
    const tree = readJoin(frame);
    if (homeNode(tree.pid) !== node)
      return refuseRelay(
        relay,
        false,
        `node ${node} is not the home node of ${tree.pid} and may not attach to it`,
      );
    attach(agent, frozen, incomingMigrations, relay, tree).catch((error: unknown) =>
      refuseRelay(relay, false, String(error)),
    );
  });
}

async function attach(
  agent: Pick<AgentContext, 'guests' | 'peers'>,
  frozen: FrozenTreeLookup,
  incomingMigrations: IncomingMigrations,
  relay: RelaySocket,
  { pid, generation }: JoinTarget,
): Promise<void> {
  const name = agent.peers.self.name;
  const ref = { pid, generation, migrationId: 0 };
  const verdict = decideJoin(frozen.frozenGeneration(pid), incomingMigrations.decideResume(ref), ref);
  if (verdict === 'frozen') {
    frozen.queryHomeSoon(pid); // Find out what the home node has decided.
    return refuseRelay(relay, false, `${pid} is frozen on ${name}`);
  }
  const refusal = await incomingMigrations.resume(ref);
  const guest = agent.guests.get(pid);
  const how = agent.guests.killOf(ref);
  if (how !== undefined) return refuseRelay(relay, 'killed', how);
  if (verdict === 'gone' || refusal !== undefined || guest?.record.generation !== generation)
    return refuseRelay(relay, true, `${name} has no guest ${pid} of generation ${generation}`);
  if (!relay.closed) guest.attach(relay); // A closed relay must not replace a working relay.
}

function refuseRelay(relay: RelaySocket, isGone: boolean | 'killed', message: string): void {
  relay.send(FRAME.refused, encodeRefused(isGone, message));
  relay.finish();
}
