// Produces the text of `krgadm why`: why a process is on its current node, and what would have to change for
// the process to migrate. The code runs in the agent of that node. It calls the same functions as the
// scheduler's rules, so that the explanation matches the decisions.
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
 * Explains a process's location: how long the process has been on this node, the node's load, and why the
 * process stays or leaves.
 *
 * @returns human-readable messages without final periods
 */
export function explainPlacement(state: SchedulerState, pid: number, now: number): string[] {
  const { nodeName } = state.config;
  const process = state.processes.find((candidate) => candidate.pid === pid);
  const view = buildClusterView(state);
  if (view === undefined) return [`${nodeName} has not sampled its processes yet`];
  if (process === undefined)
    return [
      `${nodeName} does not balance ${pid}: the process is on another node, has exited, started after the last sample, or lacks CAN_MIGRATE`,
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
    return `${subject} started on ${state.config.nodeName} ${formatMs(now - startedAtMs)} ago and has never migrated`;
  return `${subject} migrated to ${state.config.nodeName} ${formatMs(now - lastMigratedAtMs)} ago; it has migrated ${times} in ${formatMs(now - startedAtMs)}`;
}

function describeLoad({ process, view, now }: ExplainInput): string {
  const { node, nodeName, sustainedRunnable } = view;
  const interactiveText = node.hasInteractiveUser ? ' and an interactive user' : '';
  return (
    `${nodeName} has ${formatNumber(sustainedRunnable)} runnable on ${formatCpus(node.cpus)} of speed ${formatNumber(node.speed)}${interactiveText}; the process uses ${formatNumber(process.load)} CPUs, has used ${formatMs(usedCpuMs(process, now))} of CPU, ` +
    `and its migration would cost about ${formatMs(process.migrationCostMs)} (${formatBytes(process.rssBytes)})`
  );
}

// Describes conditions that do not depend on a comparison of loads. Returns undefined if none applies.
function describeBlockers({ process, view, state, now }: ExplainInput): string[] | undefined {
  const { policy } = state.config;
  if (!state.balance)
    return [
      `Balancing is off on ${view.nodeName}: run \`krgadm cluster start\`, or migrate the process manually`,
    ];
  const pinnedBy = pinningSwitch(state.switches, view.nodeId, process.pid);
  if (pinnedBy !== undefined)
    return [
      `${view.nodeName} pins ${pinnedBy === 'stay' ? 'all processes' : 'its local processes'} (${pinnedBy}): run \`krgadm node no${pinnedBy} ${view.nodeName}\`, or migrate the process manually`,
    ];
  if (!mayRunOn(process, view.nodeId)) return [describeEviction({ process, view, state, now })];
  if (state.policyName === 'none')
    return ['The policy is none: set another policy, or migrate the process manually'];
  const residency = state.policyName === 'balance' ? residencyMs(process, policy) : policy.minResidencyMs;
  const blocker = ineligibleReason(process, view, now, policy, residency);
  return blocker === undefined
    ? undefined
    : [describeTemporaryBlocker({ process, view, state, now }, blocker, residency)];
}

// Expands `blocker`, the text from `ineligibleReason`, with the remaining time or the threshold where one
// applies.
function describeTemporaryBlocker(
  { process, view, state, now }: ExplainInput,
  blocker: string,
  residency: number,
): string {
  const { policy } = state.config;
  switch (ineligibilityOf(process, view, now, policy, residency)) {
    case 'resident':
      return `The process ${blocker}: after ${formatMigrations(process.migrationCount)}, it must stay on a node for ${formatMs(residency)} (${formatMs(residency - (now - (process.lastMigratedAtMs ?? now)))} remaining)`;
    case 'backoff':
      return `The process ${blocker}, so the next attempt is delayed by ${formatMs((state.processBackoffs.get(process.pid)?.untilMs ?? now) - now)}`;
    case 'idle':
      return `The process ${blocker}, so a migration would gain nothing: it must use at least ${Math.round(policy.minFairShare * 100)} % of its fair CPU share`;
    case 'not-migratable':
      return `The process cannot migrate: ${blocker}`;
    default:
      return `The process ${blocker}`;
  }
}

// Describes a process whose node sets (allow and deny lists) exclude this node: where the process will go, or
// why it cannot leave yet.
function describeEviction({ process, view, state, now }: ExplainInput): string {
  const prefix = `The node sets of the process exclude ${view.nodeName}`;
  const { policy } = state.config;
  const eligible = balanceTargets(view, now, policy).filter(
    ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, policy),
  );
  const backoffUntilMs = state.processBackoffs.get(process.pid)?.untilMs ?? now;
  if (!process.migratable)
    return `${prefix}, but it cannot migrate: ${process.blockedReason ?? 'reason unknown'}`;
  if (view.leaving.has(process.pid)) return `${prefix}, and it is already migrating`;
  if (backoffUntilMs > now)
    return `${prefix}, but a migration was refused recently, so the next attempt is delayed by ${formatMs(backoffUntilMs - now)}`;
  if (eligible.length === 0)
    return `${prefix}, but no allowed node has recently reported enough capacity: it will migrate as soon as one does`;
  return `${prefix}, so it will migrate next, to ${eligible.map(({ entry }) => entry.name).join(' or ')}`;
}

// For a process that is free to migrate, compares this node with the best target.
function compareWithTargets(input: ExplainInput): string[] {
  const { process, view, state, now } = input;
  if (state.policyName !== 'balance')
    return [
      `The process can migrate, but the ${state.policyName} policy prefers another process or finds no suitable node`,
    ];
  const { policy } = state.config;
  const targets = balanceTargets(view, now, policy);
  if (targets.length === 0) return ['No other node that accepts processes has reported its load recently'];
  const eligible = targets.filter(
    ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, policy),
  );
  if (eligible.length === 0)
    return [
      `No available node (${targets.length} checked) has ${formatBytes(process.rssBytes * policy.memoryMargin)} of spare memory and may run the process (node sets apply, and a process that starts programs avoids CPUs newer than its home node's)`,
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
  const compared = `${entry.name} would have ${formatNumber(runnable + demand)} runnable on ${formatCpus(entry.cpus)} of speed ${formatNumber(entry.speed)}: one second of work takes ${formatMs(currentStretch * 1000)} here and ${formatMs(remoteStretch * 1000)} there, margin included`;
  const minimum = (costFactor(view.lastPlacementAtMs, now, policy) - 1) * process.migrationCostMs;
  if (gain > minimum)
    return `The best other node is better: ${compared}; with ${formatMs(residual)} of expected work left, the process would gain ${formatMs(gain)}, so it will migrate next unless another process gains more`;
  if (gain > 0)
    return `The best other node is better: ${compared}; but with ${formatMs(residual)} of expected work left, the process would gain ${formatMs(gain)}, and a migration that costs ${formatMs(process.migrationCostMs)} requires a gain above ${formatMs(minimum)}`;
  return `The best other node is no better: ${compared}; with ${formatMs(residual)} of expected work left, the process would lose ${formatMs(-gain)} by migrating`;
}

// Describes the load, on this node and on the target, at which the process would migrate.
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
    ? `; with ${entry.name} idle, it would migrate once ${view.nodeName} has more than ${formatNumber(needed)} runnable`
    : '';
  if (!isOverloaded(view, policy))
    return `The process would migrate if ${view.nodeName} had ${formatNumber(view.node.cpus + policy.excessRunnable)} runnable or more, or to a node more than ${formatNumber(policy.stabilityMargin)} times as fast${ifEmpty}`;
  return maxRunnable < 0
    ? `The process would not migrate even if ${entry.name} were idle${ifEmpty}`
    : `The process would migrate once ${entry.name} has fewer than ${formatNumber(maxRunnable)} runnable${ifEmpty}`;
}

function formatMigrations(count: number): string {
  return count === 1 ? '1 migration' : `${count} migrations`;
}

function formatNumber(value: number): string {
  return value.toFixed(1);
}
