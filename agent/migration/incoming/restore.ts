// Restores a unit from the images that have arrived, up to where its shim holds it: complete, recorded, and
// not one instruction run.
import { homeNode, ok, type Refusal, type Result } from '../../../proto';
import { cannotAccept, cannotMigrate, refusal, refused } from '../../../proto/errors';
import type { Machine } from '../../units/machine';
import { explainFailure } from '../../criu/criu';
import type { Cgroups } from '../../linux/cgroups';
import type { HandedFile } from '../../criu/image-entrusted';
import { joinShim } from '../../criu/image-families';
import { renameGhosts } from '../../criu/image-ghosts';
import { giveImages } from '../../criu/user-images';
import { expectMemory, fillMemory } from './receive-images';
import { FRAME, type Frame } from '../../native/frames';
import type { NativeLink } from '../../native/native-link';
import { enterPhase, notHeld, type IncomingUnit, type RestorePlan, type Restoring } from './incoming-unit';
import type { BodyRecord, ChannelRecord } from '../../daemon/record-store';
import { connectSockets } from './connect-sockets';
import { channelsAfterRestore, hostPidsOf, placeMembers } from './restored';
import { planShim, shimFor, startBirth, startPayload, type PlannedShim, type ShimPlan } from './shim';
import { setSocketOptions } from '../socket-options';
import { readStreams } from '../unit-manifest';
import { StepTimer } from '../../daemon/step-timer';

const RESTORE_LIMIT_MS = 120_000;
const HELD_LIMIT_MS = 3000; // within the patience of the home

/**
 * Starts the shim while the source freezes and dumps. When that fails another one is started once the images
 * are here; only terminals of the unit's own must have their numbers before.
 */
export async function startEarly(agent: Machine, plan: ShimPlan): Promise<Result<PlannedShim>> {
  try {
    return ok(await planShim(agent, plan));
  } catch (error) {
    const trouble = error instanceof Error ? error.message : String(error);
    agent.log.warn({ pid: plan.pid, error: trouble }, 'no shim yet');
    return refused(
      cannotAccept(agent.peers.self.name, plan.pid, refusal('shim-start-failed', { error: trouble })),
    );
  }
}

/**
 * Restores a unit until it is held, which is its next phase; or returns why it cannot be. A refusal or an
 * exception leaves it to the caller to take back what there is. `handed`: files that root opens for it.
 */
export async function restoreHeld(
  agent: Machine,
  unit: IncomingUnit,
  restoring: Restoring,
  handed: readonly HandedFile[],
): Promise<Refusal | undefined> {
  const plan = { ...restoring.plan, handed };
  const node = agent.peers.self.name;
  const isGivenUp = (): boolean => unit.phase !== restoring;
  const stepTimer = new StepTimer(agent.peers.self.id);
  const early = await restoring.early;
  const { link: shim } = await shimFor(agent, plan, early?.ok === true ? early.value : undefined);
  restoring.shim = shim;
  if (isGivenUp()) {
    shim.send(FRAME.abort);
    return notHeld(node, unit.pid);
  }
  stepTimer.end('shim');
  expectMemory(unit.pages, plan, agent.cgroups.path(`bodies/${unit.pid}.${unit.incarnation}`));
  const refusal = await runRestore(node, plan, shim);
  stepTimer.end('restore');
  if (refusal !== undefined) return refusal;
  await fillMemory(unit.pages, plan);
  if (plan.lazy.length > 0 && plan.mode !== 'postcopy') stepTimer.end('memory');
  const hostPids = hostPidsOf(agent.cgroups, plan);
  await setSocketOptions(agent, plan.description.options, hostPids);
  if (plan.room?.hasNetwork === true) await connectSockets(agent, plan.room, plan.description, hostPids);
  const channels = await channelsAfterRestore(agent, plan);
  if (isGivenUp()) return notHeld(node, unit.pid);
  placeMembers(agent.cgroups, plan);
  limitBody(agent.cgroups, plan);
  const record = recordOf(unit, plan, channels);
  agent.bodies.writeHeld(record);
  stepTimer.end('record');
  enterPhase(unit, { name: 'held', shim, record, steps: stepTimer.list });
  return undefined;
}

function limitBody(cgroups: Cgroups, plan: RestorePlan): void {
  const { limits, rssBytes } = plan.description;
  const followingBytes = doesMemoryFollow(plan) ? rssBytes : 0;
  if (limits !== null) cgroups.limit(`bodies/${plan.pid}.${plan.incarnation}`, limits, followingBytes);
}

function doesMemoryFollow({ mode, lazy }: RestorePlan): boolean {
  return mode === 'postcopy' && lazy.length > 0;
}

/**
 * Why the home must not count on a unit that was held. The shim is asked: what has died a moment ago may not
 * have been told.
 */
export async function stillHeld(node: string, unit: IncomingUnit): Promise<Refusal | undefined> {
  const { phase } = unit;
  if (phase.name !== 'held') return notHeld(node, unit.pid);
  const answer = phase.shim.expect([FRAME.held, FRAME.failed], HELD_LIMIT_MS).catch(() => undefined);
  phase.shim.send(FRAME.held);
  const isHeld = (await answer)?.type === FRAME.held && unit.phase === phase;
  // its home may commit on that word: the patience with it begins anew
  if (isHeld) unit.silentSinceMs = undefined;
  return isHeld ? undefined : notHeld(node, unit.pid);
}

// Resolves when CRIU has restored everything and waits for an answer, or has failed; rejects when the shim is
// gone or stuck.
async function runRestore(node: string, plan: RestorePlan, shim: NativeLink): Promise<Refusal | undefined> {
  const { pid, description, directory, program, lazy } = plan;
  const comm = description.members[0]?.comm ?? '';
  const unreadable = program === undefined ? await renameGhosts(directory, description.user) : undefined;
  if (unreadable !== undefined) return cannotMigrate(pid, comm, unreadable);
  const streams = program === undefined ? readStreams(directory) : undefined;
  if (streams !== undefined) shim.sendEncoded(streams);
  const answer = shim.expect([FRAME.held, FRAME.failed], RESTORE_LIMIT_MS);
  if (program === undefined) {
    if (description.shim > 0) joinShim(directory, description.shim);
    const payload = startPayload(plan, lazy.length > 0); // root does what it says: read before they are the user's
    if (description.user !== null) giveImages(directory, description.user);
    shim.send(FRAME.start, payload);
  } else startBirth(shim, pid, program);
  const frame = await answer;
  if (frame.type !== FRAME.failed) return undefined;
  const error = explainRestore(directory, frame);
  return program === undefined
    ? refusal('criu-restore-failed', { pid, comm, error })
    : refusal('remote-launch-failed', { comm, node, error });
}

// CRIU's own error, or what the shim says when CRIU was not even started, or had no log yet.
function explainRestore(directory: string, frame: Frame): string {
  const status = frame.payload.readInt32LE(0);
  const said = frame.payload.subarray(4).toString('utf8').replace(/\0.*$/s, '');
  return status < 0 && said !== '' ? said : explainFailure(directory, 'restore', status, said);
}

function recordOf(
  { pid, incarnation, move, nmigs, source, members }: IncomingUnit,
  plan: RestorePlan,
  channels: ChannelRecord[],
): BodyRecord {
  const { description } = plan;
  return {
    ...(doesMemoryFollow(plan) ? { memoryFrom: source } : {}),
    ...(plan.room === undefined ? {} : { room: plan.room }),
    ...(plan.filesOf === undefined ? {} : { filesOf: plan.filesOf }),
    ...(description.kinship === null ? {} : { kinship: description.kinship }),
    ...(description.limits === null ? {} : { limits: description.limits }),
    pid,
    incarnation,
    move,
    nmigs,
    comm: description.members[0]?.comm ?? '',
    home: homeNode(pid) ?? 0,
    ppid: description.ppid,
    held: true,
    cpuFeatures: description.cpuFeatures,
    code: description.code,
    cpuMsBefore: description.cpuMs,
    bornMs: description.bornMs,
    arrivedMs: Date.now(),
    members,
    channels,
  };
}
