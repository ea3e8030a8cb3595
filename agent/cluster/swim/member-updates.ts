// What becomes of a rumour: believed or not, passed on or not, and refuted when it is about ourselves.
import type { MemberUpdate } from './messages';
import { memberAt, withMember } from './member-table';
import { comparePrecedence, isValidUpdate } from './precedence';
import { enqueueRumor } from './rumors';
import { selfUpdate } from './state';
import { withConfirmation, newSuspicion } from './suspicion';
import { adjustHealthScore, liveCount, type StepContext } from './step-context';

const MAX_INCARNATION = 2 ** 32 - 1; // on the wire

export interface UpdateOrigin {
  /** Why it is so, for people: one sentence about "node 7". */
  readonly reason: string;
  /** Whether to pass it on. */
  readonly shouldBroadcast: boolean;
}

/** Believes an update if it counts more than what is known. */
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
 * The word that a node is suspect, the first of it or one more: our own, or that of `by`, who told us that it
 * hears nothing of it.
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

/** Declares those dead whose time to object is over. */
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

/** Such as `node 4`, `nodes 4 and 7`, `nodes 4, 7 and 9`. */
export function formatNodeIds(ids: readonly number[]): string {
  if (ids.length <= 1) return `node ${ids.join('')}`;
  return `nodes ${ids.slice(0, -1).join(', ')} and ${ids.at(-1) ?? ''}`;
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

// Whatever counts more than our own word is overruled by a higher incarnation, or a new epoch where none is
// higher. To be suspected by mistake means that we were late, so it counts against our health (Lifeguard).
function refuteUpdate(context: StepContext, update: MemberUpdate): void {
  const { draft } = context;
  const selfState = selfUpdate(draft);
  if (comparePrecedence(update, selfState) <= 0) return;
  const { bootEpoch, generation, status } = update;
  const refutation: MemberUpdate =
    generation < MAX_INCARNATION
      ? { ...selfState, bootEpoch, generation: generation + 1 }
      : { ...selfState, bootEpoch: bootEpoch + 1, generation: 0 };
  draft.table = withMember(draft.table, refutation);
  draft.rumors = enqueueRumor(draft.rumors, refutation, draft.config);
  if (status === 'suspect' || status === 'dead') adjustHealthScore(context, 1);
}
