// Why a process is where it is, in sentences for `krgadm why`, and what would have to change for it to move.
// By the same functions that decide.
import { mayRunOn } from '../proto/node-sets';
import {
  balanceTargets,
  hasMemoryFor,
  runnableLimitFor,
  EPSILON,
  targetStretch,
} from './policies/balance-targets';
import { ineligibilityOf, ineligibleReason } from './policies/candidates';
import {
  costFactor,
  gainMs,
  breakEvenStretch,
  residencyMs,
  expectedRemainingMs,
  effectiveCapacity,
  usedCpuMs,
} from './policies/gain';
import { pinningSwitch } from './config/node-switches';
import { estimateDemand } from './load/local-load';
import { isOverloaded, localStretch } from './policies/balance';
import { formatBytes, formatCpus, formatMs } from './state/format';
import type { ProcessSample } from './load/samples';
import type { SchedulerState } from './state/state';
import type { Target } from './policies/targets';
import type { ClusterView } from './policies/view';
import { buildClusterView } from './rules/cluster-view';

interface ExplainInput {
  readonly process: ProcessSample;
  readonly view: ClusterView;
  readonly state: SchedulerState;
  readonly now: number;
}

/**
 * Sentences without an end, for a person: where it is and since when, what its node has, and what keeps it or
 * makes it go.
 */
export function explainPlacement(state: SchedulerState, pid: number, now: number): string[] {
  const { nodeName } = state.config;
  const process = state.processes.find((candidate) => candidate.pid === pid);
  const view = buildClusterView(state);
  if (view === undefined) return [`${nodeName} has not looked at its processes yet`];
  if (process === undefined)
    return [
      `${nodeName} does not balance ${pid}: it is not here, has ended, is younger than the last look, or may not move (CAN_MIGRATE)`,
    ];
  const input = { process, view, state, now };
  return [
    describeOrigin(input),
    describeLoad(input),
    ...(describeBlockers(input) ?? compareWithTargets(input)),
  ];
}

function describeOrigin({ process, state, now }: ExplainInput): string {
  const { pid, name, migrationCount, lastMigratedAtMs, startedAtMs } = process;
  const subject = `${pid} (${name})`;
  const times = migrationCount === 1 ? 'once' : `${migrationCount} times`;
  if (lastMigratedAtMs === undefined)
    return `${subject} was born on ${state.config.nodeName} ${formatMs(now - startedAtMs)} ago and has not left it`;
  return `${subject} came to ${state.config.nodeName} ${formatMs(now - lastMigratedAtMs)} ago; it has moved ${times} in ${formatMs(now - startedAtMs)}`;
}

function describeLoad({ process, view, now }: ExplainInput): string {
  const { node, nodeName, sustainedRunnable } = view;
  const interactiveText = node.hasInteractiveUser ? ', and a person sits there' : '';
  return (
    `${nodeName} has ${formatNumber(sustainedRunnable)} runnable on ${formatCpus(node.cpus)} of speed ${formatNumber(node.speed)}${interactiveText}; it uses ${formatNumber(process.load)} CPUs, has used ${formatMs(usedCpuMs(process, now))} of CPU, ` +
    `and a move would cost it about ${formatMs(process.migrationCostMs)} (${formatBytes(process.rssBytes)})`
  );
}

// What keeps it wherever it might go.
function describeBlockers({ process, view, state, now }: ExplainInput): string[] | undefined {
  const { policy } = state.config;
  if (!state.balance)
    return [
      `Balancing is off on ${view.nodeName}: it stays until \`krgadm cluster start\` or a migrate by hand`,
    ];
  const pinnedBy = pinningSwitch(state.switches, view.nodeId, process.pid);
  if (pinnedBy !== undefined)
    return [
      `${view.nodeName} keeps ${pinnedBy === 'stay' ? 'its processes' : 'what was born there'} (${pinnedBy}): it stays until \`krgadm node no${pinnedBy} ${view.nodeName}\` or a migrate by hand`,
    ];
  if (!mayRunOn(process, view.nodeId)) return [describeEviction({ process, view, state, now })];
  if (state.policyName === 'none')
    return ['The policy is none: it stays until another is set or somebody migrates it'];
  const residency = state.policyName === 'balance' ? residencyMs(process, policy) : policy.minResidencyMs;
  const blocker = ineligibleReason(process, view, now, policy, residency);
  return blocker === undefined
    ? undefined
    : [describeTemporaryBlocker({ process, view, state, now }, blocker, residency)];
}

// What keeps it for now, as `whyNot` says it, and for how long.
function describeTemporaryBlocker(
  { process, view, state, now }: ExplainInput,
  blocker: string,
  residency: number,
): string {
  const { policy } = state.config;
  switch (ineligibilityOf(process, view, now, policy, residency)) {
    case 'resident':
      return `It ${blocker}: after ${process.migrationCount} moves it stays ${formatMs(residency)} where it came to, so until ${formatMs(residency - (now - (process.lastMigratedAtMs ?? now)))} from now`;
    case 'backoff':
      return `It ${blocker} and rests for another ${formatMs((state.processBackoffs.get(process.pid)?.untilMs ?? now) - now)}`;
    case 'idle':
      return `It ${blocker}, so moving it would gain nothing: it would have to use ${Math.round(policy.minFairShare * 100)} % of a fair share`;
    case 'not-migratable':
      return `It cannot move: ${blocker}`;
    default:
      return `It ${blocker}`;
  }
}

// It may not stay; what lets it go, or keeps it all the same.
function describeEviction({ process, view, state, now }: ExplainInput): string {
  const prefix = `It may not run on ${view.nodeName} by its node sets`;
  const { policy } = state.config;
  const eligible = balanceTargets(view, now, policy).filter(
    ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, policy),
  );
  const backoffUntilMs = state.processBackoffs.get(process.pid)?.untilMs ?? now;
  if (!process.migratable)
    return `${prefix}, but cannot move: ${process.blockedReason ?? 'nobody knows why'}`;
  if (view.leaving.has(process.pid)) return `${prefix}, and is leaving`;
  if (backoffUntilMs > now)
    return `${prefix}, but was refused a short while ago and rests for another ${formatMs(backoffUntilMs - now)}`;
  if (eligible.length === 0)
    return `${prefix}, and no node that it may run on and that could take it has been heard of lately: it leaves as soon as one is`;
  return `${prefix}, so it leaves next, for ${eligible.map(({ entry }) => entry.name).join(' or ')}`;
}

// Nothing keeps it: every other node against this one.
function compareWithTargets(input: ExplainInput): string[] {
  const { process, view, state, now } = input;
  if (state.policyName !== 'balance')
    return [
      `Nothing keeps it; the policy is ${state.policyName}, which moves another process first, or none to the nodes it has heard of`,
    ];
  const { policy } = state.config;
  const targets = balanceTargets(view, now, policy);
  if (targets.length === 0) return ['No other node that takes processes has been heard of lately'];
  const eligible = targets.filter(
    ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, policy),
  );
  if (eligible.length === 0)
    return [
      `None of the ${targets.length} nodes heard of may run it (allow and deny sets, and CPUs newer than its home's for what begins programs) and has ${formatBytes(process.rssBytes * policy.memoryMargin)} of memory to give`,
    ];
  const demand = estimateDemand(process, view.smoothedLoads.get(process.pid) ?? 0, view.node);
  const best = eligible.reduce((minimum, candidate) =>
    targetStretch(candidate, demand, policy) < targetStretch(minimum, demand, policy) ? candidate : minimum,
  );
  return [describeGain(input, best, demand), describeThresholds(input, best, demand)];
}

function describeGain(
  { process, view, state, now }: ExplainInput,
  { entry, runnable }: Target,
  demand: number,
): string {
  const { policy } = state.config;
  const remoteStretch = targetStretch({ entry, runnable }, demand, policy);
  const currentStretch = localStretch(view, policy);
  const residual = expectedRemainingMs(process, now, policy);
  const gain = gainMs(residual, currentStretch, remoteStretch, process.migrationCostMs);
  const compared = `${entry.name} would have ${formatNumber(runnable + demand)} on ${formatCpus(entry.cpus)} of speed ${formatNumber(entry.speed)}: a second of work takes ${formatMs(currentStretch * 1000)} here and ${formatMs(remoteStretch * 1000)} there, margin included`;
  const minimum = (costFactor(view.lastPlacementAtMs, now, policy) - 1) * process.migrationCostMs;
  if (gain > minimum)
    return `The best other node is better: ${compared}; with ${formatMs(residual)} still to do it would gain ${formatMs(gain)}, so it or one that gains more moves next`;
  if (gain > 0)
    return `The best other node is better: ${compared}; but with ${formatMs(residual)} still to do it would gain ${formatMs(gain)}, and a move that costs ${formatMs(process.migrationCostMs)} is made from ${formatMs(minimum)} on`;
  return `The best other node is no better: ${compared}; with ${formatMs(residual)} still to do it would lose ${formatMs(-gain)} by moving`;
}

// The one figure on each side from which on it would go.
function describeThresholds(
  { process, view, state, now }: ExplainInput,
  { entry }: Target,
  demand: number,
): string {
  const { policy } = state.config;
  const residual = expectedRemainingMs(process, now, policy);
  const costMs = costFactor(view.lastPlacementAtMs, now, policy) * process.migrationCostMs;
  const maxRunnable = runnableLimitFor(
    entry,
    demand,
    breakEvenStretch(residual, localStretch(view, policy) * (1 - EPSILON), costMs),
    policy,
  );
  const minimum =
    targetStretch({ entry, runnable: 0 }, demand, policy) + (residual > 0 ? costMs / residual : Infinity);
  const { cpus, speed } = effectiveCapacity(view.node, view.node.hasInteractiveUser, policy);
  const needed = Math.max(cpus + policy.excessRunnable, minimum * cpus * speed);
  const ifEmpty = Number.isFinite(needed)
    ? `; with ${entry.name} empty, once ${view.nodeName} has more than ${formatNumber(needed)}`
    : '';
  if (!isOverloaded(view, policy))
    return `It would go if ${view.nodeName} had ${formatNumber(view.node.cpus + policy.excessRunnable)} runnable or more, or for a node more than ${formatNumber(policy.stabilityMargin)} times as fast${ifEmpty}`;
  return maxRunnable < 0
    ? `It would not go even if ${entry.name} were empty${ifEmpty}`
    : `It would go once ${entry.name} has fewer than ${formatNumber(maxRunnable)} runnable${ifEmpty}`;
}

function formatNumber(value: number): string {
  return value.toFixed(1);
}
