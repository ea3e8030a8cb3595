// Applies membership updates in the SWIM failure detector. An update that takes precedence over a node's
// entry in the member table is accepted and may be gossiped further. A wrong update about this node itself is
// refuted.
import type { MemberUpdate } from './messages';
import { memberAt, withMember } from './member-table';
import { comparePrecedence, isValidUpdate } from './precedence';
import { enqueueRumor } from './rumors';
import { selfUpdate } from './state';
import { withConfirmation, newSuspicion } from './suspicion';
import { adjustHealthScore, liveCount, type StepContext } from './step-context';

const MAX_INCARNATION = 2 ** 32 - 1; // limit of the wire format

export interface UpdateOrigin {
  /**
   * Human-readable explanation. The agent replaces each "node 7" with the node's name. Lists such as
   * "nodes 4 and 7" keep their IDs.
   */
  readonly reason: string;
  /** Whether to gossip the update to other nodes. */
  readonly shouldBroadcast: boolean;
}

/**
 * Accepts an update if it takes precedence over the table's entry. A repeated suspicion counts as a
 * confirmation, and an update about this node is refuted if necessary.
 */
export function applyUpdate(context: StepContext, update: MemberUpdate, origin: UpdateOrigin): void {
  const { draft } = context;
  const current = memberAt(draft.table, update.nodeId);
  if (current === update || !isValidUpdate(update)) return;
  if (update.nodeId === draft.selfId) return refuteUpdate(context, update);
  if (current === undefined && !draft.config.acceptUnknownNodes && !draft.configured.has(update.nodeId))
    return;
  const order = current === undefined ? 1 : comparePrecedence(update, current);
  if (order > 0) acceptUpdate(context, update, current, origin);
  else if (order === 0 && update.status === 'suspect') confirmSuspicion(context, update);
}

/**
 * Marks a node as suspect, or confirms an existing suspicion.
 *
 * @param by the node that failed to reach the suspect: this node, or a peer that probed the suspect on this
 *   node's behalf and reported failure (a nack)
 */
export function suspectNode(
  context: StepContext,
  nodeId: number,
  reason: string,
  by = context.draft.selfId,
): void {
  const { draft } = context;
  const current = memberAt(draft.table, nodeId);
  if (current === undefined || (current.status !== 'alive' && current.status !== 'suspect')) return;
  applyUpdate(context, { ...current, status: 'suspect', by }, { reason, shouldBroadcast: true });
}

/** Declares dead every suspect whose suspicion timeout has expired. */
export function declareOverdueDead(context: StepContext): void {
  const { draft, now } = context;
  for (const { nodeId, sinceMs, suspectedBy } of draft.suspicions.filter(({ deadAtMs }) => deadAtMs <= now)) {
    const current = memberAt(draft.table, nodeId);
    const seconds = ((now - sinceMs) / 1000).toFixed(1);
    const reason = `node ${nodeId} did not refute the suspicion of ${formatNodeIds(suspectedBy)} within ${seconds} s`;
    if (current !== undefined)
      applyUpdate(
        context,
        { ...current, status: 'dead', by: draft.selfId },
        { reason, shouldBroadcast: true },
      );
  }
}

/**
 * Formats node IDs as `node 4`, `node 4 and node 7` or `node 4, node 7 and node 9`. A reason must name every
 * node as `node ID`, because the journal replaces that phrase with the node's name.
 */
export function formatNodeIds(ids: readonly number[]): string {
  const nodes = ids.map((id) => `node ${id}`);
  return nodes.length <= 1 ? nodes.join('') : `${nodes.slice(0, -1).join(', ')} and ${nodes.at(-1) ?? ''}`;
}

function acceptUpdate(
  context: StepContext,
  update: MemberUpdate,
  current: MemberUpdate | undefined,
  { reason, shouldBroadcast }: UpdateOrigin,
): void {
  const { draft, effects } = context;
  draft.table = withMember(draft.table, update);
  updateSuspicion(context, update);
  if (shouldBroadcast) draft.rumors = enqueueRumor(draft.rumors, update, draft.config);
  const previous = current?.status;
  const restarted = current !== undefined && current.bootEpoch > 0 && current.bootEpoch !== update.bootEpoch;
  if (previous === update.status && !restarted) return;
  const rebooted = restarted && current.bootId !== '' && current.bootId !== update.bootId;
  effects.push({ kind: 'changed', nodeId: update.nodeId, status: update.status, previous, rebooted, reason });
}

function updateSuspicion(context: StepContext, { nodeId, status, by }: MemberUpdate): void {
  const { draft, now } = context;
  const others = draft.suspicions.some((suspicion) => suspicion.nodeId === nodeId)
    ? draft.suspicions.filter((suspicion) => suspicion.nodeId !== nodeId)
    : draft.suspicions;
  draft.suspicions =
    status === 'suspect'
      ? [...others, newSuspicion(nodeId, by, liveCount(context), now, draft.config)]
      : others;
}

function confirmSuspicion(context: StepContext, update: MemberUpdate): void {
  const { draft } = context;
  const suspicion = draft.suspicions.find(({ nodeId }) => nodeId === update.nodeId);
  if (suspicion === undefined) return updateSuspicion(context, update);
  const confirmedSuspicion = withConfirmation(suspicion, update.by, liveCount(context), draft.config);
  if (confirmedSuspicion === undefined) return;
  draft.suspicions = draft.suspicions.map((other) => (other === suspicion ? confirmedSuspicion : other));
  draft.rumors = enqueueRumor(draft.rumors, update, draft.config);
}

// Refutes an update about this node that takes precedence over this node's own entry. The refutation has a
// higher incarnation number, or a new epoch if the incarnation number is at its maximum. A false suspicion
// means that this node responded late, so it also worsens the local health score (Lifeguard).
function refuteUpdate(context: StepContext, update: MemberUpdate): void {
  const { draft } = context;
  const selfState = selfUpdate(draft);
  if (comparePrecedence(update, selfState) <= 0) return;
  const { bootEpoch, incarnation, status } = update;
  const refutation: MemberUpdate =
    incarnation < MAX_INCARNATION
      ? { ...selfState, bootEpoch, incarnation: incarnation + 1 }
      : { ...selfState, bootEpoch: bootEpoch + 1, incarnation: 0 };
  draft.table = withMember(draft.table, refutation);
  draft.rumors = enqueueRumor(draft.rumors, refutation, draft.config);
  if (status === 'suspect' || status === 'dead') adjustHealthScore(context, 1);
}
