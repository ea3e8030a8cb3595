// Restores a process tree from its CRIU images on the target node. The shim, the helper that becomes the
// tree's parent, runs CRIU and keeps the tree paused. At that point the tree is recorded on disk, but has not
// run on this node yet.
import { homeNode, ok, type Refusal, type Result, type TreeDescription__Output } from '../../../proto';
import { cannotAccept, cannotMigrate, refusal, refused } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { explainFailure } from '../../platform/criu/criu';
import type { Cgroups } from '../../platform/linux/cgroups';
import { readOomKills } from '../../platform/linux/proc/machine';
import { isDying } from '../../platform/linux/proc/process-ref';
import type { InheritedFile } from '../../platform/criu/image-root-opened';
import { prepareImages } from './prepare-images';
import { announceLazyMemory, fetchLazyMemory } from './receive-images';
import { decodeControl, type NotifyFilter } from '../../platform/wire/control';
import { FRAME, type Frame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import {
  enterPhase,
  notPausedRefusal,
  type IncomingTree,
  type RestorePlan,
  type RestoringPhase,
} from './incoming-tree';
import type { GuestRecord, ChannelRecord } from '../../platform/daemon/record-store';

import { connectSockets } from './connect-sockets';
import {
  channelsAfterRestore,
  checkRestoredPids,
  readRestoredProcesses,
  assignCapabilityCgroups,
} from './restored-guest';
import { planShim, reuseOrStartShim, startLaunch, type PlannedShim, type ShimPlan } from './shim';
import { whyRealTime } from './workstation-checks';
import { assertSocketSyntax } from './socket-syntax';
import { setSocketOptions } from '../common/socket-options';
import { rootOf } from '../../platform/linux/proc/proc';
import { findsSameFiles } from '../preflight/replaced-files';
import { findNewHolder } from '../sandbox/holder';
import { StepTimer } from '../../platform/daemon/step-timer';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'idlePriority'
  | 'killRelay'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'sandboxes'
  | 'table'
>;

const RESTORE_TIMEOUT_MS = 120_000;
const PAUSED_CHECK_TIMEOUT_MS = 3000; // shorter than the home node's RPC timeout
const MAX_CODE_ADDRESSES = 2048;
const MAX_OPEN_DIRECTORIES = 1024;

/**
 * Starts the shim while the source freezes and dumps the tree. After a failure, another shim is started when
 * the images have arrived. The failure is fatal only for a tree with its own ptys, whose numbers must be
 * reserved before the freeze.
 */
export async function startShimEarly(agent: Dependencies, plan: ShimPlan): Promise<Result<PlannedShim>> {
  try {
    return ok(await planShim(agent, plan));
  } catch (error) {
    const problem = error instanceof Error ? error.message : String(error);
    agent.log.warn({ pid: plan.pid, error: problem }, 'early start of the shim failed');
    return refused(
      cannotAccept(agent.peers.self.name, plan.pid, refusal('shim-start-failed', { error: problem })),
    );
  }
}

/**
 * Restores a tree and moves the tree to the paused phase. After a refusal or an exception, the caller must
 * roll back.
 *
 * @param handedFiles the files that root opens on the tree's behalf
 * @returns undefined on success, or the reason for the failure
 */
export async function restorePaused(
  agent: Dependencies,
  tree: IncomingTree,
  restoring: RestoringPhase,
  handedFiles: readonly InheritedFile[],
): Promise<Refusal | undefined> {
  const plan = { ...restoring.plan, handedFiles };
  const node = agent.peers.self.name;
  const isAborted = (): boolean => tree.phase !== restoring;
  const stepTimer = new StepTimer(agent.peers.self.id);
  const earlyShim = await restoring.earlyShim;
  const { link: shim, notifyFilter } = await reuseOrStartShim(
    agent,
    plan,
    earlyShim?.ok === true ? earlyShim.value : undefined,
  );
  restoring.shim = shim;
  if (isAborted()) {
    shim.send(FRAME.abort);
    return notPausedRefusal(node, tree.pid);
  }
  stepTimer.end('shim');
  announceLazyMemory(tree.pages, plan, agent.cgroups.path(`guests/${tree.pid}.${tree.generation}`));
  const refusal = await runRestore(agent, plan, shim);
  stepTimer.end('restore');
  if (refusal !== undefined) return refusal;
  const comparingFiles = hasOpenedHeldFiles(agent, plan);
  const restored = readRestoredProcesses(agent.cgroups, plan);
  const treeRefusal =
    checkRestoredPids(plan, restored, agent.peers.self.id) ?? applyIdlePriority(agent, plan);
  if (treeRefusal !== undefined) return treeRefusal;
  await fetchLazyMemory(tree.pages, plan);
  if (plan.lazy.length > 0 && plan.mode !== 'postcopy') stepTimer.end('memory');
  assertSocketSyntax(plan.description);
  await setSocketOptions(agent, plan.description.socketOptions, restored);
  if (plan.sandbox?.hasNetwork === true)
    await connectSockets(agent, plan.sandbox, plan.description, restored);
  const channels = await channelsAfterRestore(agent, plan, restored);
  const hasHeldFiles = await comparingFiles;
  if (isAborted()) return notPausedRefusal(node, tree.pid);
  assignCapabilityCgroups(agent.cgroups, plan, restored);
  applyGuestLimits(agent.cgroups, plan);
  const record = buildGuestRecord(tree, plan, channels, notifyFilter);
  agent.guests.writePaused(record);
  stepTimer.end('record');
  const members = tree.processes.flatMap((pid) => restored.get(pid) ?? []);
  enterPhase(tree, { name: 'paused', shim, record, members, steps: stepTimer.steps, hasHeldFiles });
  return undefined;
}

async function hasOpenedHeldFiles(
  { files, guestNamespace, table }: Dependencies,
  { heldFiles = [], owner, sandbox }: RestorePlan,
): Promise<boolean> {
  if (heldFiles.length === 0) return false;
  const holder = sandbox === undefined ? guestNamespace.initPid : findNewHolder(table, sandbox);
  const user = owner.kind === 'user' ? owner.credentials : 'root';
  return holder !== undefined && findsSameFiles(files, user, rootOf(holder), heldFiles);
}

// Returns a refusal if the tree must have idle priority, but could escape that priority.
function applyIdlePriority(
  { cgroups, idlePriority, peers }: Dependencies,
  plan: RestorePlan,
): Refusal | undefined {
  if (!cgroups.isIdleGuest(`guests/${plan.pid}.${plan.generation}`)) return undefined;
  const reason = whyRealTime(plan.description, plan.program);
  if (reason !== undefined) return cannotAccept(peers.self.name, plan.pid, reason);
  idlePriority.syncV1();
  return undefined;
}

function applyGuestLimits(cgroups: Cgroups, plan: RestorePlan): void {
  const { limits, rssBytes } = plan.description;
  const postcopyBytes = hasPostcopyMemory(plan) ? rssBytes : 0;
  if (limits !== null) cgroups.applyLimits(`guests/${plan.pid}.${plan.generation}`, limits, postcopyBytes);
}

function hasPostcopyMemory({ mode, lazy }: RestorePlan): boolean {
  return mode === 'postcopy' && lazy.length > 0;
}

/**
 * Returns undefined if the tree is still paused, or a refusal that stops the home node from committing.
 * Queries the shim, because the agent may not yet have been notified of a very recent death.
 */
export async function checkStillPaused(node: string, tree: IncomingTree): Promise<Refusal | undefined> {
  const { phase } = tree;
  if (phase.name !== 'paused') return notPausedRefusal(node, tree.pid);
  const answer = phase.shim
    .expect([FRAME.paused, FRAME.failed], PAUSED_CHECK_TIMEOUT_MS)
    .catch(() => undefined);
  phase.shim.send(FRAME.paused);
  // The shim notices only the root's death. The OOM killer may have chosen any process of the tree.
  const isPaused =
    (await answer)?.type === FRAME.paused && tree.phase === phase && !phase.members.some(isDying);
  // The home node may commit on this answer, so restart the timeout for an unreachable home node.
  if (isPaused) tree.silentSinceMs = undefined;
  return isPaused ? undefined : notPausedRefusal(node, tree.pid);
}

// Has the shim restore the tree, or start the program of a remote exec. Resolves with undefined when the tree
// is paused, or with a refusal if the restore failed. Rejects if the shim dies or times out.
async function runRestore(
  agent: Dependencies,
  plan: RestorePlan,
  shim: NativeLink,
): Promise<Refusal | undefined> {
  const { pid, description, directory, program, lazy, streams } = plan;
  const comm = description.processes[0]?.comm ?? '';
  const prepared = program === undefined ? await prepareImages(plan, lazy.length > 0) : undefined;
  if (prepared?.ok === false) return cannotMigrate(pid, comm, prepared.error);
  if (streams.length > 0) shim.sendEncoded(streams);
  const answer = shim.expect([FRAME.paused, FRAME.failed], RESTORE_TIMEOUT_MS);
  if (prepared !== undefined) shim.send(FRAME.start, prepared.value);
  if (program !== undefined) startLaunch(shim, pid, program);
  const frame = await answer;
  if (frame.type !== FRAME.failed) return undefined;
  const error = explainRestoreFailure(directory, frame);
  return program === undefined
    ? refusal('criu-restore-failed', { pid, comm, error })
    : refusal('remote-launch-failed', { comm, node: agent.peers.self.name, error });
}

// Returns CRIU's own error, or the shim's message if CRIU did not start or had not yet written a log.
function explainRestoreFailure(directory: string, frame: Frame): string {
  const { criuStatus: status, reason: output } = decodeControl('ShimFailure', frame.payload);
  return status < 0 && output !== '' ? output : explainFailure(directory, 'restore', status, output);
}

function buildGuestRecord(
  { pid, generation, migrationId, nmigs, source, processes }: IncomingTree,
  plan: RestorePlan,
  channels: ChannelRecord[],
  notifyFilter: NotifyFilter | undefined,
): GuestRecord {
  const { description, owner } = plan;
  const { uid, gid } = owner.kind === 'root' ? { uid: 0, gid: 0 } : owner.credentials;
  return {
    ...(hasPostcopyMemory(plan) ? { postcopySource: source, announcedBytes: description.rssBytes } : {}),
    ...(plan.sandbox === undefined ? {} : { sandbox: plan.sandbox }),
    ...(plan.fileServerNode === undefined ? {} : { filesNode: plan.fileServerNode }),
    ...(description.relations === null ? {} : { relations: description.relations }),
    ...(description.limits === null ? {} : { limits: description.limits }),
    pid,
    generation,
    migrationId,
    nmigs,
    comm: description.processes[0]?.comm ?? '',
    home: homeNode(pid) ?? 0,
    ppid: description.ppid,
    isPaused: true,
    user: { uid, gid },
    hasKillFilter: notifyFilter?.reportsKill === true,
    hasShimFilter: notifyFilter !== undefined,
    ...arrivalHints(description),
    cpuMsBefore: description.cpuMs,
    usageBefore: description.guestUsage,
    startTimeMs: description.startTimeMs,
    arrivedMs: Date.now(),
    oomKillsBefore: readOomKills(),
    pids: processes,
    channels,
  };
}

// Returns the facts that ease a guest's next migration. Truncation is safe: an unlisted code mapping adds this
// node's CPU features to the tree's requirements, and an unlisted directory counts as a directory walk.
function arrivalHints({
  code,
  cpuFeatures,
  openDirectories,
}: TreeDescription__Output): Pick<GuestRecord, 'codeAddresses' | 'cpuFeatures' | 'openDirectories'> {
  return {
    cpuFeatures,
    codeAddresses: code.slice(0, MAX_CODE_ADDRESSES),
    openDirectories: openDirectories.slice(0, MAX_OPEN_DIRECTORIES),
  };
}
