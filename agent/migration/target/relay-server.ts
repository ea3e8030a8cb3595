// The host's end of a relay, which the home joins to a body: a sign that the move was committed.
import type { TLSSocket } from 'node:tls';
import { homeNode } from '../../../proto/pid';
import { decideJoin } from '../protocol/target-copy';
import type { AgentContext } from '../../context';
import { encodeRefused, FRAME, readJoin, type JoinTarget } from '../../platform/native/frames';
import { RelaySocket } from '../../cluster/rpc/relay-socket';
import type { IncomingMigrations } from './incoming-migrations';

const JOIN_TIMEOUT_MS = 3000; // whoever connects knows what it wants

/** What is frozen here to leave, by its cluster PID. */
interface FrozenTreeLookup {
  frozenGeneration(pid: number): number | undefined;
  queryHomeSoon(pid: number): void;
}

/** A node that wants to relay, as its certificate names it. */
interface RelayPeer {
  readonly socket: TLSSocket;
  readonly node: number;
}

/**
 * The first frame names the unit, whose home it must come from: what follows are its streams, and signals.
 * Everything after it is the body's business.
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
    frozen.queryHomeSoon(pid); // its home is asked what it has decided
    return refuseRelay(relay, false, `${pid} is frozen on ${name}`);
  }
  const refusal = await incomingMigrations.resume(ref);
  const guest = agent.guests.get(pid);
  if (verdict === 'gone' || refusal !== undefined || guest?.record.generation !== generation)
    return refuseRelay(relay, true, `${name} has no guest ${pid} of generation ${generation}`);
  if (!relay.closed) guest.attach(relay); // a relay that is gone must not take the place of one that is there
}

function refuseRelay(relay: RelaySocket, isGone: boolean, message: string): void {
  relay.send(FRAME.refused, encodeRefused(isGone, message));
  relay.finish();
}
