// Restores a unit from the images that have arrived, up to where its shim holds it: complete, recorded, and
// not one instruction run.
import { homeNode, ok, type Refusal, type Result } from '../../../proto';
import { cannotAccept, cannotMigrate, refusal, refused } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { explainFailure } from '../../platform/criu/criu';
import type { Cgroups } from '../../platform/linux/cgroups';
import type { InheritedFile } from '../../platform/criu/image-root-opened';
import { joinShimSession } from '../../platform/criu/image-sessions';
import { renameGhosts } from '../../platform/criu/image-ghosts';
import { prepareImagesForUser } from '../../platform/criu/unprivileged-images';
import { announceLazyMemory, fetchLazyMemory } from './receive-images';
import { FRAME, type Frame } from '../../platform/native/frames';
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
import { channelsAfterRestore, readRestoredOuterPids, assignCapabilityCgroups } from './restored-guest';
import {
  planShim,
  reuseOrStartShim,
  startLaunch,
  startPayload,
  type PlannedShim,
  type ShimPlan,
} from './shim';
import { setSocketOptions } from '../common/socket-options';
import { readStreams } from '../common/tree-manifest';
import { StepTimer } from '../../platform/daemon/step-timer';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'sandboxes'
>;

const RESTORE_TIMEOUT_MS = 120_000;
const PAUSED_CHECK_TIMEOUT_MS = 3000; // within the patience of the home

/**
 * Starts the shim while the source freezes and dumps. When that fails another one is started once the images
 * are here; only terminals of the unit's own must have their numbers before.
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
 * Restores a unit until it is held, which is its next phase; or returns why it cannot be. A refusal or an
 * exception leaves it to the caller to take back what there is. `handed`: files that root opens for it.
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
  const { link: shim } = await reuseOrStartShim(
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
  const refusal = await runRestore(node, plan, shim);
  stepTimer.end('restore');
  if (refusal !== undefined) return refusal;
  await fetchLazyMemory(tree.pages, plan);
  if (plan.lazy.length > 0 && plan.mode !== 'postcopy') stepTimer.end('memory');
  const outerPids = readRestoredOuterPids(agent.cgroups, plan);
  await setSocketOptions(agent, plan.description.socketOptions, outerPids);
  if (plan.sandbox?.hasNetwork === true)
    await connectSockets(agent, plan.sandbox, plan.description, outerPids);
  const channels = await channelsAfterRestore(agent, plan);
  if (isAborted()) return notPausedRefusal(node, tree.pid);
  assignCapabilityCgroups(agent.cgroups, plan);
  applyGuestLimits(agent.cgroups, plan);
  const record = buildGuestRecord(tree, plan, channels);
  agent.guests.writePaused(record);
  stepTimer.end('record');
  enterPhase(tree, { name: 'paused', shim, record, steps: stepTimer.steps });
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
 * Why the home must not count on a unit that was held. The shim is asked: what has died a moment ago may not
 * have been told.
 */
export async function checkStillPaused(node: string, tree: IncomingTree): Promise<Refusal | undefined> {
  const { phase } = tree;
  if (phase.name !== 'paused') return notPausedRefusal(node, tree.pid);
  const answer = phase.shim
    .expect([FRAME.paused, FRAME.failed], PAUSED_CHECK_TIMEOUT_MS)
    .catch(() => undefined);
  phase.shim.send(FRAME.paused);
  const isPaused = (await answer)?.type === FRAME.paused && tree.phase === phase;
  // its home may commit on that word: the patience with it begins anew
  if (isPaused) tree.silentSinceMs = undefined;
  return isPaused ? undefined : notPausedRefusal(node, tree.pid);
}

// Resolves when CRIU has restored everything and waits for an answer, or has failed; rejects when the shim is
// gone or stuck.
async function runRestore(node: string, plan: RestorePlan, shim: NativeLink): Promise<Refusal | undefined> {
  const { pid, description, directory, program, lazy } = plan;
  const comm = description.processes[0]?.comm ?? '';
  const unreadable = program === undefined ? await renameGhosts(directory, description.user) : undefined;
  if (unreadable !== undefined) return cannotMigrate(pid, comm, unreadable);
  const streams = program === undefined ? readStreams(directory) : undefined;
  if (streams !== undefined) shim.sendEncoded(streams);
  const answer = shim.expect([FRAME.paused, FRAME.failed], RESTORE_TIMEOUT_MS);
  if (program === undefined) {
    if (description.shimPid > 0) joinShimSession(directory, description.shimPid);
    const payload = startPayload(plan, lazy.length > 0); // root does what it says: read before they are the user's
    if (description.user !== null) prepareImagesForUser(directory, description.user);
    shim.send(FRAME.start, payload);
  } else startLaunch(shim, pid, program);
  const frame = await answer;
  if (frame.type !== FRAME.failed) return undefined;
  const error = explainRestoreFailure(directory, frame);
  return program === undefined
    ? refusal('criu-restore-failed', { pid, comm, error })
    : refusal('remote-launch-failed', { comm, node, error });
}

// CRIU's own error, or what the shim says when CRIU was not even started, or had no log yet.
function explainRestoreFailure(directory: string, frame: Frame): string {
  const status = frame.payload.readInt32LE(0);
  const output = frame.payload.subarray(4).toString('utf8').replace(/\0.*$/s, '');
  return status < 0 && output !== '' ? output : explainFailure(directory, 'restore', status, output);
}

function buildGuestRecord(
  { pid, generation, migrationId, nmigs, source, processes }: IncomingTree,
  plan: RestorePlan,
  channels: ChannelRecord[],
): GuestRecord {
  const { description } = plan;
  return {
    ...(hasPostcopyMemory(plan) ? { postcopySource: source } : {}),
    ...(plan.sandbox === undefined ? {} : { sandbox: plan.sandbox }),
    ...(plan.fileServerNode === undefined ? {} : { filesNode: plan.fileServerNode }),
    ...(description.relations === null ? {} : { kinship: description.relations }),
    ...(description.limits === null ? {} : { limits: description.limits }),
    pid,
    generation,
    migrationId,
    nmigs,
    comm: description.processes[0]?.comm ?? '',
    home: homeNode(pid) ?? 0,
    ppid: description.ppid,
    isPaused: true,
    cpuFeatures: description.cpuFeatures,
    codeAddresses: description.code,
    cpuMsBefore: description.cpuMs,
    startTimeMs: description.startTimeMs,
    arrivedMs: Date.now(),
    pids: processes,
    channels,
  };
}
