// Starts and configures krg-shim for an incoming process tree. The shim runs in the guest PID namespace,
// starts CRIU's restore, and supervises the tree on this node. This module builds the shim's PLAN and
// START frames; see proto/native/control.proto.
import { makeTraversable, makePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import { homeNode, ownerUid, type Owner, type TreeDescription__Output } from '../../../proto';
import type { AgentContext } from '../../context';
import { sharedFileKey } from '../../platform/criu/image-shared-files';
import { sendSharedFiles, sharedFilesOf } from '../trees/shared-files';
import { refusal, RefusalError } from '../../../proto/errors';
import { holderArgument } from '../sandbox/holder';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { startDaemon } from '../../platform/linux/child-process';
import { mustRunIdle } from '../../platform/linux/idle-priority';
import { restoreRequest } from '../../platform/criu/criu';
import {
  inheritFdEntries,
  describeRootOpened,
  type InheritedFile,
} from '../../platform/criu/image-root-opened';
import { socketSettings } from '../../platform/criu/image-sockets';
import { terminalSizes } from '../../platform/criu/images';
import { NO_CONFIG_ARGUMENT, ownerSettings } from '../../platform/criu/unprivileged-images';
import {
  decodeControl,
  encodeControl,
  type CriuPlan,
  type NotifyFilter,
  type PlannedChannel,
  type TerminalSettings,
} from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import { pagesId, waitForClose, type NativeLink } from '../../platform/native/native-link';
import { readFlockDetection } from '../../platform/linux/guest-namespace';
import type { ClocksUs } from '../../platform/linux/proc/clocks';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'killRelay'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'remoteTrees'
  | 'table'
  | 'peers'
>;

// Channel N uses descriptor 200 + N. CRIU's own descriptors are far above or below this range.
const FIRST_CHANNEL_FD = 200;
const RESTORE_MEMORY_FACTOR = 1.5; // CRIU's peak memory during a restore, as a multiple of the tree's memory.
const PID_LIMIT = 2 ** 22; // the kernel's PID_MAX_LIMIT
const PLAN_TIMEOUT_MS = 3000;
const PROGRAM_CHUNK_BYTES = 512 << 10; // the maximum frame size is 1 MiB

export interface ShimPlan {
  readonly pid: number;
  readonly generation: number;
  readonly migrationId: number;
  readonly description: TreeDescription__Output;
  /** The credentials that the home node announced in Prepare. No later message changes them. */
  readonly owner: Owner;
  readonly directory: string;
  /** The program to start for a remote exec. Undefined for a restore. */
  readonly program?: Buffer | undefined;
  /** The offsets of the tree's clocks from this node's kernel clocks. */
  readonly clockOffsets: ClocksUs;
  /**
   * The sandbox that gives the tree the home node's files or network. Undefined if the tree needs no sandbox.
   */
  readonly sandbox?: SandboxRecord | undefined;
  /** The node that serves the tree's files. Undefined means the tree's home node. */
  readonly fileServerNode?: number | undefined;
  /** The files that root opens on the tree's behalf. Known once the images have arrived. */
  readonly handedFiles?: readonly InheritedFile[];
}

/** A shim and its CRIU, both waiting for START. They are valid only for the exact PLAN in `payload`. */
export interface PlannedShim {
  readonly link: NativeLink;
  readonly payload: Buffer;
  readonly notifyFilter: NotifyFilter | undefined;
}

/**
 * Starts the shim for one generation of a tree, and has the shim start CRIU.
 *
 * @throws with the shim's message if the shim does not start or cannot carry out the plan
 */
export async function planShim(agent: Dependencies, plan: ShimPlan): Promise<PlannedShim> {
  if (plan.program === undefined) makePrivateDirectory(plan.directory);
  // CRIU changes into the image directory with the user's credentials, after entering the sandbox and before
  // the user may read the images.
  if (plan.program === undefined && plan.owner.kind === 'user') makeTraversable(plan.directory);
  if (mustRunIdle(agent.config, plan.pid, plan.fileServerNode))
    agent.cgroups.markIdle(`guests/${plan.pid}.${plan.generation}`);
  const { limits } = plan.description;
  const restoreBytes = RESTORE_MEMORY_FACTOR * plan.description.rssBytes;
  if (limits !== null)
    agent.cgroups.enableAccounting(`guests/${plan.pid}.${plan.generation}`, limits, restoreBytes);
  const notifyFilter = planNotifyFilter(agent, plan);
  const payload = planPayload(agent, plan, agent.cgroups.make(restoreCgroupName(plan)), notifyFilter);
  const link = await startShim(agent, plan);
  try {
    const answer = link.expect([FRAME.planned, FRAME.failed], PLAN_TIMEOUT_MS);
    link.send(FRAME.plan, payload);
    const address = filesAddress(agent, plan);
    const [{ type, payload: output }] = await Promise.all([
      answer,
      address && sendSharedFiles(agent, plan.pid, sharedFilesOf(plan.description.channels), address),
    ]);
    if (type === FRAME.failed) throw new Error(decodeControl('ShimFailure', output).reason);
    return { link, payload, notifyFilter };
  } catch (error) {
    link.send(FRAME.abort);
    await waitForClose(link); // The next shim needs the same socket name.
    throw error;
  }
}

/**
 * Returns the shim that was started before the images arrived. Starts a new shim instead if there is no early
 * shim, if that shim has died, or if the plan has changed.
 */
export async function reuseOrStartShim(
  agent: Dependencies,
  plan: ShimPlan,
  earlyShim: PlannedShim | undefined,
): Promise<PlannedShim> {
  if (earlyShim === undefined) return planShim(agent, plan);
  // The early filter lacks the PIDs of newer processes, which only makes the calls for those PIDs slower.
  const cgroup = agent.cgroups.path(restoreCgroupName(plan));
  if (
    !earlyShim.link.closed &&
    earlyShim.payload.equals(planPayload(agent, plan, cgroup, earlyShim.notifyFilter))
  )
    return earlyShim;
  earlyShim.link.send(FRAME.abort);
  await waitForClose(earlyShim.link); // The next shim needs the same socket name.
  return planShim(agent, plan);
}

/** Whether the tree inherits the real descriptions of shared files, because no file server stands in between. */
export function inheritsSharedFiles({ description, sandbox }: ShimPlan): boolean {
  return sandbox?.hasFiles !== true && sharedFilesOf(description.channels).length > 0;
}

// Returns the address at which the shim receives those descriptions. Only the home node has them.
function filesAddress({ nativeSockets, peers }: Dependencies, plan: ShimPlan): string | undefined {
  if (!inheritsSharedFiles(plan)) return undefined;
  const [file] = sharedFilesOf(plan.description.channels);
  if (file !== undefined && homeNode(plan.pid) !== peers.self.id)
    throw new RefusalError(refusal('shared-file-needs-homefs', file));
  return nativeSockets.address('shim-files', pagesId(plan));
}

async function startShim(
  { config, guestNamespace, nativeDirectory, nativeSockets }: Dependencies,
  plan: ShimPlan,
): Promise<NativeLink> {
  const id = pagesId(plan);
  const { pid, generation, description } = plan;
  const command = [
    join(nativeDirectory, 'krg-shim'),
    ...[pid, generation, description.shimPid, ...standInArguments(config.paths.state, plan)].map(String),
  ];
  const environment = { KRG_ADDRESS: nativeSockets.address('shim', id) };
  await startDaemon('krg-shim', [...guestNamespace.commandPrefix, ...command], environment);
  return nativeSockets.open('shim', id);
}

// Only trees of one user and one home node share a stand-in, because the user can kill the stand-in.
function standInArguments(
  stateDirectory: string,
  { pid, description, owner }: ShimPlan,
): (number | string)[] {
  const { ppid, hasStandIn, maySignalParent, sessionLeader } = description;
  const [parent, session] = [standInPid(hasStandIn ? ppid : 0), standInPid(sessionLeader?.pid)];
  if (parent === 0 && session === 0) return [];
  const directory = join(stateDirectory, 'stand-ins');
  makePrivateDirectory(directory);
  const uid = ownerUid(owner);
  const socketPrefix = join(directory, `${homeNode(pid)}.${uid}`);
  return [parent, maySignalParent ? uid : 0, socketPrefix, session, sessionLeader?.hasExited ? 1 : 0];
}

// Returns 0 if no stand-in can have the PID. No process can stand in for init.
function standInPid(pid = 0): number {
  return pid > 1 && pid < PID_LIMIT ? pid : 0;
}

// A session has only one controlling terminal, so a shim that relays a terminal needs a session of its own.
function planSession({ channels, keepsSession, sessionLeader, groupLeader }: TreeDescription__Output): {
  session?: number;
  group?: number;
  isGroupLeaderless?: boolean | undefined;
} {
  if (!keepsSession || channels.some(({ kind, fd }) => kind === 'tty' && fd >= 0)) return {};
  return {
    session: standInPid(sessionLeader?.pid),
    group: standInPid(groupLeader?.pid),
    isGroupLeaderless: groupLeader?.hasExited,
  };
}

// CRIU restores all processes into the cgroup that encodes the root process's Kerrighed capabilities.
function restoreCgroupName({ pid, generation, description }: ShimPlan): string {
  return `guests/${pid}.${generation}/${description.processes[0]?.capabilities || 'none'}`;
}

// Mapped users may not signal the processes of other nodes. Root's filter only guards mounts.
function planNotifyFilter(
  { config, killRelay }: Dependencies,
  { description: { processes, ppid, hasStandIn }, owner, sandbox }: ShimPlan,
): NotifyFilter | undefined {
  const { hasFiles = false, mappedUid } = sandbox ?? {};
  const isUser = owner.kind === 'user';
  const calls = {
    reportsKill: isUser && mappedUid === undefined,
    reportsFlock: isUser && hasFiles && readFlockDetection(config.paths.run) === 'filter',
    guardsMounts: hasFiles,
  };
  return killRelay.filterFor(calls, [standInPid(hasStandIn ? ppid : 0), ...processes.map(({ pid }) => pid)]);
}

function planPayload(
  agent: Dependencies,
  plan: ShimPlan,
  cgroup: string,
  notifyFilter: NotifyFilter | undefined,
): Buffer {
  const {
    description: { channels, terminals },
    program,
    sandbox,
    handedFiles = [],
  } = plan;
  return encodeControl('ShimPlan', {
    criu: program === undefined ? planCriu(agent, plan) : undefined,
    cgroup,
    sandboxHolder: sandbox && holderArgument(sandbox),
    mappedUid: sandbox?.mappedUid,
    notifyFilter,
    filesAddress: filesAddress(agent, plan),
    channels: channels.filter(({ fd }) => fd >= 0).map(planChannel),
    ...(terminals && {
      ptys: terminals.internal,
      masterHolders: terminals.masterHolders,
      sessionLeaders: terminals.sessionLeaders,
      detached: terminals.detached.join(',') || undefined,
    }),
    ...describeRootOpened(handedFiles),
    ...planSession(plan.description),
  });
}

function planCriu(
  { config, failpoints, nativeDirectory }: Dependencies,
  { description: { processes, hardLimits }, owner, directory, clockOffsets, sandbox }: ShimPlan,
): CriuPlan {
  const args = failpoints.command('criu-restore', config.criu.command);
  return {
    log: join(directory, 'criu.out'),
    preload: join(nativeDirectory, 'krg-ctty.so'),
    ...(owner.kind === 'user' || sandbox !== undefined
      ? { args: [...args, NO_CONFIG_ARGUMENT], images: directory }
      : { args }),
    ...ownerSettings(owner, { clockOffsets, hardLimits, capabilities: processes[0]?.capabilities ?? '' }),
  };
}

function planChannel({
  id,
  kind,
  direction,
  shared,
  pid,
  fd,
  tty,
}: TreeDescription__Output['channels'][number]): PlannedChannel {
  return {
    ...{ id, kind, direction, fd: FIRST_CHANNEL_FD + id, isShared: shared },
    ...(kind === 'file' ? { holder: pid, holderFd: fd } : {}),
    terminal: kind === 'tty' && tty !== '' ? parseTerminal(tty) : undefined,
  };
}

// Parses `Channel.tty`. An invalid number becomes NaN, which encodeControl() rejects.
function parseTerminal(text: string): TerminalSettings {
  const parts = text.split(':');
  const [rows = NaN, columns = NaN, xPixels = NaN, yPixels = NaN] = parts.map(Number);
  return { size: { rows, columns, xPixels, yPixels }, termios: Buffer.from(parts[4] ?? '', 'hex') };
}

/** Sends the program of a remote exec to the shim, which creates the process and keeps the process paused. */
export function startLaunch(shim: NativeLink, pid: number, program: Buffer): void {
  const { privileged, program: unprivileged } = decodeControl('LaunchSpecification', program);
  for (let offset = 0; offset < unprivileged.length; offset += PROGRAM_CHUNK_BYTES)
    shim.send(FRAME.program, unprivileged.subarray(offset, offset + PROGRAM_CHUNK_BYTES));
  shim.send(FRAME.start, encodeControl('ShimStart', { root: pid, pids: [pid], privileged }));
}

/**
 * Builds the payload of the START frame: the PIDs to restore, and the restore request for CRIU.
 *
 * @param isLazy true for post-copy, where the images omit some memory
 */
export function startPayload(plan: ShimPlan, isLazy: boolean): Buffer {
  const { pid, description, owner, directory, sandbox, handedFiles = [] } = plan;
  // With a sandbox or a user, CRIU was started in the image directory.
  const imageDirectory = sandbox === undefined && owner.kind === 'root' ? directory : '.';
  // On a remote node, CRIU reopens the shared files by path.
  const files = inheritsSharedFiles(plan) ? sharedFilesOf(description.channels) : [];
  const inherited = description.channels.filter((channel) => channel.fd >= 0 && channel.kind !== 'file');
  const inherit = [
    ...inherited.map(({ id, kind, key }) => ({ fd: FIRST_CHANNEL_FD + id, kind, key })),
    ...files.map((file) => ({ fd: FIRST_CHANNEL_FD + file.id, kind: 'file', key: sharedFileKey(file) })),
    ...inheritFdEntries(handedFiles),
  ];
  const ptySizes =
    (description.terminals?.internal.length ?? 0) > 0
      ? [...terminalSizes(directory)].map(([index, size]) => ({ index, size }))
      : [];
  const sockets = inherited.filter((channel) => channel.kind === 'sock');
  const keys = sockets.map(({ key }) => key);
  const settings = keys.length === 0 ? undefined : socketSettings(directory, keys);
  return encodeControl('ShimStart', {
    root: pid,
    pids: description.processes.map((process) => process.pid),
    ptySizes,
    scheduling: description.scheduling,
    sockets: sockets.map(({ id, key }) => ({ channel: id, flags: 0, ...settings?.get(key) })),
    criuRequest: restoreRequest({
      directory: imageDirectory,
      inherit,
      isLazy,
      isUnprivileged: owner.kind === 'user',
    }),
  });
}
