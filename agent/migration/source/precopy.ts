// Pre-copy, on the source node: sends the memory of a process tree while the tree still runs. Each round
// sends the pages written since the previous round. The rounds use the helper krg-precopy, or CRIU's pre-dump
// for a tree of root's if the kernel has soft-dirty tracking. An error ends the rounds, but does not fail the
// migration. See docs/design/memory-transfer.md.
import { mkdirSync, rmSync, watch } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import type { TreeRef } from '../../../proto';
import { dirtyRate, decideNextRound, type Round } from '../policy/precopy-rounds';
import type { AgentContext } from '../../context';
import { Cgroups } from '../../platform/linux/cgroups';
import { firstError } from '../../platform/criu/criu';
import {
  hasReleasedProcesses,
  preDumpLog,
  preDumpRequest,
  readDumpedBytes,
} from '../../platform/criu/pre-dump';
import type { PrecopyHelper } from '../../platform/criu/precopy-helper';
import { CriuWorker } from '../../platform/criu/worker';
import type { NodeProcess } from '../../platform/linux/process-table';
import { trackMemory, type OwnedTree } from './track-memory';
import type { FrozenTree, FrozenTrees } from './frozen-trees';
import {
  truncatePages,
  removeRounds,
  previousRound,
  roundDirectory,
} from '../../platform/criu/pre-dump-rounds';
import { wouldFailWithEintr } from '../../platform/criu/syscall-restart';
import { FrozenSyscallReader } from '../../platform/linux/proc/threads';
import { withFreezerAccess } from './freezer-link';
import { estimateMemory } from '../common/choose-mode';
import { sandboxOf } from '../trees/tree-sandbox';
import { freezeTree } from './freeze-tree';
import type { StepTimer } from '../../platform/daemon/step-timer';
import { imageBytes, sendRound } from '../common/round-transfer';
import { RefusalError } from '../../../proto/errors';
import { toOwner } from '../../platform/linux/proc/credentials';
import { readTreeCredentials } from '../preflight/confinement';
import { dumpOwnerReason, delegatedFreezerReason } from './dump';
import { uncheckedChildReason } from './unchecked-children';
import { unlessOutOfDescriptors } from '../../platform/linux/proc/read-text';

type Dependencies = Pick<
  AgentContext,
  | 'bandwidth'
  | 'cgroups'
  | 'config'
  | 'criuFeatures'
  | 'dirtyRates'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'journal'
  | 'nativeDirectory'
  | 'peers'
  | 'sleepTimes'
  | 'table'
>;

const ROUND_TIMEOUT_MS = 120_000;
const MAX_ATTEMPTS = 25;
const MIN_PRESCAN_BYTES = 32 << 20;
const RETRY_DELAY_MS = 2; // multiplied by the attempt number
const POLL_INTERVAL_MS = 20; // fallback for inotify while waiting for CRIU to detach

/** The tree whose memory is being pre-copied. */
export interface PrecopyContext extends OwnedTree {
  readonly frozen: FrozenTrees;
  readonly tree: FrozenTree;
  /** The tree's reference on the target, with the new generation. */
  readonly targetRef: TreeRef;
  /** The file that lists the address ranges that krg-skip.so hides from CRIU's dump. */
  readonly skipFile: string;
}

/**
 * The result of the pre-copy rounds. The tree is still running, and `tree.precopyRounds` holds the number of
 * rounds that the final images will depend on.
 */
export interface PrecopyOutcome {
  readonly isWorthwhile: boolean;
  readonly reason: string;
}

/**
 * Runs pre-copy rounds until few dirty pages remain, or until the rounds prove useless. In the latter case,
 * removes the rounds from this node.
 */
export async function runPrecopy(
  agent: Dependencies,
  context: PrecopyContext,
  stepTimer: StepTimer,
): Promise<PrecopyOutcome> {
  const { tree, root } = context;
  const outcome = await runRounds(agent, context, stepTimer).catch((error: unknown) => ({
    rounds: [],
    isWorthwhile: false,
    reason: error instanceof Error ? error.message : String(error),
  }));
  const rate = dirtyRate(outcome.rounds);
  if (rate !== undefined) agent.dirtyRates.record(root, rate);
  tree.precopyRounds = outcome.isWorthwhile ? outcome.rounds.length : 0;
  if (!outcome.isWorthwhile) {
    await stopPrecopy(tree);
    removeRounds(tree.directory);
    stepTimer.end('abort precopy');
  }
  return { isWorthwhile: outcome.isWorthwhile, reason: outcome.reason };
}

/**
 * Reads a large tree's memory mappings before the freeze, for a migration without pre-copy. CRIU would
 * otherwise read `smaps` during the downtime, which is slow. This is only an optimization, so errors are
 * ignored. Skips a tree in a sandbox.
 */
export async function prescanMappings(
  agent: Dependencies,
  context: PrecopyContext,
  stepTimer: StepTimer,
): Promise<void> {
  const { tree, root, skipFile } = context;
  const { lazyBytes } = estimateMemory(agent.table.treeOf(root));
  if (lazyBytes < MIN_PRESCAN_BYTES || sandboxOf(agent, root) !== undefined) return;
  try {
    tree.precopyTracker = await trackMemory(agent, context, { directory: tree.directory, skipFile }, false);
    await tree.precopyTracker.prepareFreeze();
  } catch {
    await stopPrecopy(tree);
  }
  stepTimer.end('prescan');
}

/**
 * Makes CRIU skip the pages that krg-precopy has already copied. Call after the freeze. On failure, discards
 * the rounds, and CRIU dumps all pages.
 */
export async function skipCopiedPages(tree: FrozenTree): Promise<void> {
  try {
    await tree.precopyTracker?.notifyFrozen({ wipes: false });
  } catch {
    await stopPrecopy(tree);
    tree.precopyRounds = 0;
  }
}

/** Edits the final images so that they refer to the pages in krg-precopy's rounds. Call after the dump. */
export async function linkImagesToRounds({ precopyRounds, precopyTracker }: FrozenTree): Promise<void> {
  if (precopyRounds > 0) await precopyTracker?.linkToRounds();
}

/** Stops the tree's krg-precopy helper, if any. */
export async function stopPrecopy(tree: FrozenTree | undefined): Promise<void> {
  if (tree?.precopyTracker === undefined) return;
  const tracker = tree.precopyTracker;
  tree.precopyTracker = undefined;
  await tracker.stop();
}

async function runRounds(
  agent: Dependencies,
  context: PrecopyContext,
  stepTimer: StepTimer,
): Promise<PrecopyOutcome & { rounds: readonly Round[] }> {
  const { tree, skipFile } = context;
  const startMs = performance.now();
  const rounds: Round[] = [];
  agent.table.refreshChanged();
  if (!agent.criuFeatures.canPreDump(context.owner.kind === 'root'))
    tree.precopyTracker = await trackMemory(agent, context, { directory: tree.directory, skipFile });
  let releasedAtMs = startMs;
  for (;;) {
    const input = {
      bandwidthBytesPerS: agent.bandwidth.estimateFor(context.tree.record.target),
      copyWithinMs: agent.config.migration.copy_within_ms,
      elapsedMs: performance.now() - startMs,
    };
    const next = decideNextRound(rounds, input);
    if (next.kind !== 'round') {
      await tree.precopyTracker?.prepareFreeze();
      return { rounds, isWorthwhile: next.kind === 'final', reason: next.reason };
    }
    const result = await (tree.precopyTracker === undefined
      ? runPreDumpRound(agent, context, rounds.length + 1)
      : runTrackedRound(agent, context, tree.precopyTracker, rounds.length + 1));
    rounds.push({ bytes: result.bytes, intervalMs: result.releasedAtMs - releasedAtMs });
    releasedAtMs = result.releasedAtMs;
    stepTimer.end(`round ${rounds.length}`);
    await agent.failpoints.trigger('source-round');
  }
}

// Runs one round with krg-precopy, which does not freeze the tree.
async function runTrackedRound(
  agent: Dependencies,
  context: PrecopyContext,
  memory: PrecopyHelper,
  round: number,
): Promise<{ bytes: number; releasedAtMs: number }> {
  const releasedAtMs = performance.now();
  const bytes = await memory.copyRound();
  await transferRound(agent, context, round, roundDirectory(context.tree.directory, round));
  return { bytes, releasedAtMs };
}

async function runPreDumpRound(
  agent: Dependencies,
  context: PrecopyContext,
  round: number,
): Promise<{ bytes: number; releasedAtMs: number }> {
  const { tree } = context;
  const directory = roundDirectory(tree.directory, round);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { mode: 0o700 });
  // Started before the freeze, to keep the freeze short.
  const worker = startWorker(agent, context.root.kind === 'guest');
  const guest = tree.record.isOriginal ? undefined : agent.guests.get(tree.record.pid);
  const thaw = async (): Promise<number> => {
    await guest?.resumeStreams();
    Cgroups.thaw(tree.freezeCgroup);
    return performance.now();
  };
  let thawing: Promise<number> | undefined;
  let releasedAtMs: number;
  try {
    await freezeOutsideTimedWait(agent, context);
    await assertMayPreDump(agent, context);
    await guest?.detachStreams(); // keeps a job's lease from freezing the tree under CRIU
    await preDump(context, worker, round, directory, () => {
      thawing = thaw();
      thawing.catch(() => undefined); // awaited below
    });
  } catch (error) {
    worker.stop();
    throw error;
  } finally {
    releasedAtMs = await (thawing ?? thaw());
  }
  const bytes = readDumpedBytes(directory);
  if (bytes === undefined) throw new Error('CRIU wrote no statistics for the round');
  await transferRound(agent, context, round, directory);
  return { bytes, releasedAtMs };
}

// Each round sends memory of the frozen tree, which may have changed its user since the last round.
async function assertMayPreDump(
  { files, table }: Dependencies,
  { tree, root, owner }: PrecopyContext,
): Promise<void> {
  const processes = table.treeOf(root);
  const { user, reason } = await readTreeCredentials(files, processes);
  const obstacle =
    reason ??
    dumpOwnerReason(tree, toOwner(user), owner) ??
    delegatedFreezerReason(tree, owner) ??
    uncheckedChildReason(root.pid, tree.freezeCgroup, processes);
  if (obstacle !== undefined) throw new RefusalError(obstacle);
}

// Freezes the tree at a moment when no main thread is in a timed wait. CRIU runs code in each main thread,
// and a timed wait would fail with EINTR when CRIU detaches. The check stays valid for as long as the tree is
// frozen.
async function freezeOutsideTimedWait(
  agent: Dependencies,
  { frozen, tree, root }: PrecopyContext,
): Promise<void> {
  for (let attempts = 1; attempts <= MAX_ATTEMPTS; attempts++) {
    await freezeTree(agent, frozen, tree, root);
    if (!(await hasTimedWait(agent.table.treeOf(root)))) return;
    Cgroups.thaw(tree.freezeCgroup);
    await pause(RETRY_DELAY_MS * attempts);
  }
  throw new Error('the main thread is always in a timed wait, which a pre-copy round would interrupt');
}

async function hasTimedWait(processes: readonly NodeProcess[]): Promise<boolean> {
  const reader = new FrozenSyscallReader();
  for (const { outerPid } of processes)
    if (wouldFailWithEintr(await reader.read(outerPid, outerPid))) return true;
  return false;
}

// Runs CRIU's pre-dump, and resolves when the images are complete. Calls `onDetached` as soon as CRIU has
// detached, which happens before CRIU reads the pages.
async function preDump(
  { frozen, tree, root }: PrecopyContext,
  worker: CriuWorker,
  round: number,
  directory: string,
  onDetached: () => void,
): Promise<void> {
  const pid = root.kind === 'guest' ? root.pid : root.outerPid;
  const previous = previousRound(round);
  const stop = onCriuDetached(directory, onDetached);
  const status = await withFreezerAccess(frozen, tree, worker, (freezeCgroup) =>
    worker.request(preDumpRequest({ pid, directory, freezeCgroup, previous }), ROUND_TIMEOUT_MS),
  ).finally(stop);
  if (status !== 0)
    throw new Error(
      `CRIU: ${firstError(preDumpLog(directory)) ?? `criu pre-dump exited with status ${status ?? 'unknown'}`}`,
    );
}

function startWorker(
  { nativeDirectory, guestNamespace, failpoints, config }: Dependencies,
  inGuest: boolean,
): CriuWorker {
  return new CriuWorker({
    owner: { kind: 'root' },
    nativeDirectory,
    commandPrefix: inGuest ? guestNamespace.commandPrefix : [],
    command: failpoints.command('criu-predump', config.criu.command),
  });
}

// Calls `callback` once, as soon as CRIU has detached from the processes. CRIU creates a pagemap image in
// `directory` right after detaching. The returned function cancels the callback.
function onCriuDetached(directory: string, callback: () => void): () => void {
  const stop = (): void => {
    watcher.close();
    clearInterval(timer);
  };
  const check = (): void => {
    if (unlessOutOfDescriptors(() => hasReleasedProcesses(directory)) !== true) return;
    stop();
    callback();
  };
  const watcher = watch(directory, check).on('error', () => undefined); // The timer is the fallback.
  const timer = setInterval(check, POLL_INTERVAL_MS);
  return stop;
}

async function transferRound(
  agent: Dependencies,
  { tree, targetRef }: PrecopyContext,
  round: number,
  directory: string,
): Promise<void> {
  const { target } = tree.record;
  const startMs = performance.now();
  const refusal = await sendRound(agent.peers, target, targetRef, directory, round);
  if (refusal !== undefined) throw new Error(refusal.message);
  agent.bandwidth.record(target, imageBytes(directory), performance.now() - startMs);
  truncatePages(directory);
}
