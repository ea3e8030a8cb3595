// Starts and configures krg-shim for an incoming process tree. The shim runs in the guest PID namespace,
// starts CRIU's restore, and remains the tree's parent on this node. This module builds the shim's PLAN and
// START frames; see docs/reference/native-protocol.md.
import { bytesOf } from '../../../proto/byte-text';
import { makeTraversable, makePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import type { Owner, TreeDescription__Output } from '../../../proto';
import type { AgentContext } from '../../context';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { startDaemon } from '../../platform/linux/child-process';
import { restoreRequest } from '../../platform/criu/criu';
import {
  inheritFdEntries,
  rootOpenArguments,
  type InheritedFile,
} from '../../platform/criu/image-root-opened';
import { socketSettings } from '../../platform/criu/image-sockets';
import { terminalSizes } from '../../platform/criu/images';
import { schedulingLines } from '../../platform/criu/thread-scheduling';
import { NO_CONFIG_ARGUMENT, ownerPlanLines } from '../../platform/criu/unprivileged-images';
import { FRAME } from '../../platform/native/frames';
import { splitLaunchSpecification } from '../../platform/native/launch-specification';
import { pagesId, waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { ClocksUs } from '../../platform/linux/proc/clocks';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'failpoints' | 'guestNamespace' | 'nativeDirectory' | 'nativeSockets'
>;

// Channel N uses descriptor 200 + N. CRIU's own descriptors are far above or below this range.
const FIRST_CHANNEL_FD = 200;
const RESTORE_MEMORY_FACTOR = 1.5; // CRIU's peak memory during a restore, as a multiple of the tree's memory.
const PLAN_TIMEOUT_MS = 3000;
const FAILED_MESSAGE_OFFSET = 4; // In a FAILED frame, the message follows the status.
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
  /**
   * The tree has run on an untrusted node, so root must not grant any privileges based on their contents.
   */
  readonly isFromUntrusted?: boolean;
  /** The files that root opens on the tree's behalf. Known once the images have arrived. */
  readonly handedFiles?: readonly InheritedFile[];
}

/** A shim and its CRIU, both waiting for START. They are valid only for the exact PLAN in `payload`. */
export interface PlannedShim {
  readonly link: NativeLink;
  readonly payload: Buffer;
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
  const { limits } = plan.description;
  const restoreBytes = RESTORE_MEMORY_FACTOR * plan.description.rssBytes;
  if (limits !== null)
    agent.cgroups.enableAccounting(`guests/${plan.pid}.${plan.generation}`, limits, restoreBytes);
  const payload = planPayload(agent, plan, agent.cgroups.make(restoreCgroupName(plan)));
  const link = await startShim(agent, plan);
  try {
    const answer = link.expect([FRAME.planned, FRAME.failed], PLAN_TIMEOUT_MS);
    link.send(FRAME.plan, payload);
    const { type, payload: output } = await answer;
    if (type === FRAME.failed) throw new Error(output.subarray(FAILED_MESSAGE_OFFSET).toString('utf8'));
    return { link, payload };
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
  if (
    !earlyShim.link.closed &&
    earlyShim.payload.equals(planPayload(agent, plan, agent.cgroups.path(restoreCgroupName(plan))))
  )
    return earlyShim;
  earlyShim.link.send(FRAME.abort);
  await waitForClose(earlyShim.link); // The next shim needs the same socket name.
  return planShim(agent, plan);
}

async function startShim(
  { guestNamespace, nativeDirectory, nativeSockets }: Dependencies,
  plan: ShimPlan,
): Promise<NativeLink> {
  const id = pagesId(plan);
  const { pid, generation, description } = plan;
  const command = [join(nativeDirectory, 'krg-shim'), ...[pid, generation, description.shimPid].map(String)];
  const environment = { KRG_ADDRESS: nativeSockets.address('shim', id) };
  await startDaemon('krg-shim', [...guestNamespace.commandPrefix, ...command], environment);
  return nativeSockets.open('shim', id);
}

// CRIU restores all processes into the cgroup that encodes the root process's Kerrighed capabilities.
function restoreCgroupName({ pid, generation, description }: ShimPlan): string {
  return `guests/${pid}.${generation}/${description.processes[0]?.capabilities || 'none'}`;
}

// Builds the payload of the PLAN frame: a list of NUL-terminated `key=value` strings.
function planPayload(agent: Dependencies, plan: ShimPlan, cgroup: string): Buffer {
  const { description, program, sandbox, handedFiles = [] } = plan;
  const openChannels = description.channels.filter((channel) => channel.fd >= 0);
  return encodeStrings([
    `cgroup=${cgroup}`,
    ...(program === undefined ? criuLines(agent, plan) : ['launch=1']),
    ...openChannels.map(
      (channel) =>
        `chan=${channel.id}:${channel.kind}:${channel.direction}:${FIRST_CHANNEL_FD + channel.id}${channel.shared ? ':s' : ''}`,
    ),
    ...openChannels
      .filter((channel) => channel.kind === 'file')
      .map((channel) => `file=${channel.id}:${channel.pid}:${channel.fd}`),
    ...openChannels
      .filter((channel) => channel.kind === 'tty' && channel.tty !== '')
      .map((channel) => `tty=${channel.id}:${channel.tty}`),
    ...terminalLines(description),
    ...rootOpenArguments(handedFiles),
    ...(sandbox === undefined ? [] : [`sandbox=${sandbox.holderPid}`]),
    ...(sandbox?.isConfined === true ? ['confined=1'] : []),
  ]);
}

function criuLines(
  { config, failpoints, nativeDirectory }: Dependencies,
  { description: { processes, hardLimits }, owner, directory, clockOffsets, sandbox }: ShimPlan,
): string[] {
  const command = failpoints.command('criu-restore', config.criu.command);
  return [
    `log=${join(directory, 'criu.out')}`,
    ...command.map((element) => `arg=${element}`),
    `preload=${join(nativeDirectory, 'krg-ctty.so')}`,
    ...(owner.kind === 'user' || sandbox !== undefined
      ? [`arg=${NO_CONFIG_ARGUMENT}`, `images=${directory}`]
      : []),
    ...ownerPlanLines(owner, { clockOffsets, hardLimits, capabilities: processes[0]?.capabilities ?? '' }),
  ];
}

function terminalLines({ terminals }: TreeDescription__Output): string[] {
  if (terminals === null) return [];
  const { internal: ownTerminals, masterHolders, sessionLeaders, detached } = terminals;
  return [
    ...ownTerminals.map(({ index, path }) => `pty=${index}:${path}`),
    ...masterHolders.map(({ pid, index }) => `pty-holder=${pid}:${index}`),
    ...sessionLeaders.map(({ pid, index }) => `leader=${pid}:${index}`),
    ...(detached.length > 0 ? [`detached=${detached.join(',')}`] : []),
  ];
}

/** Sends the program of a remote exec to the shim, which creates the process and keeps the process paused. */
export function startLaunch(shim: NativeLink, pid: number, program: Buffer): void {
  const { privileged, unprivileged } = splitLaunchSpecification(program);
  for (let offset = 0; offset < unprivileged.length; offset += PROGRAM_CHUNK_BYTES)
    shim.send(FRAME.program, unprivileged.subarray(offset, offset + PROGRAM_CHUNK_BYTES));
  const privilegedLines = privileged.map((entry) => `privileged=${entry}`);
  shim.send(FRAME.start, encodeStrings([`root=${pid}`, `pids=${pid}`, ...privilegedLines]));
}

/**
 * Builds the payload of the START frame: the PIDs to restore, and the restore request for CRIU.
 *
 * @param isLazy true for post-copy, where the images omit some memory
 */
export function startPayload(
  { pid, description, owner, directory, sandbox, handedFiles = [] }: ShimPlan,
  isLazy: boolean,
): Buffer {
  // With a sandbox or a user, CRIU was started in the image directory.
  const imageDirectory = sandbox === undefined && owner.kind === 'root' ? directory : '.';
  // CRIU reopens file channels by path, so only the other channels are inherited.
  const inherited = description.channels.filter((channel) => channel.fd >= 0 && channel.kind !== 'file');
  const inherit = [
    ...inherited.map(({ id, kind, key }) => ({ fd: FIRST_CHANNEL_FD + id, kind, key })),
    ...inheritFdEntries(handedFiles),
  ];
  const sizes =
    (description.terminals?.internal.length ?? 0) > 0
      ? [...terminalSizes(directory)].map(([index, size]) => `size=${index}:${size}`)
      : [];
  const sockets = inherited.filter((channel) => channel.kind === 'sock');
  const settings = sockets.length === 0 ? new Map<string, string>() : socketSettings(directory);
  return encodeStrings([
    `root=${pid}`,
    `pids=${description.processes.map((process) => process.pid).join(',')}`,
    ...sizes,
    ...schedulingLines(description.scheduling),
    ...sockets.map(({ id, key }) => `socket=${id}:${settings.get(key) ?? '0'}`),
    `request=${restoreRequest({ directory: imageDirectory, inherit, isLazy, isUnprivileged: owner.kind === 'user' }).toString('hex')}`,
  ]);
}

// Some values come from the source node. A NUL in such a value would start an entry of that node's choice.
function encodeStrings(texts: readonly string[]): Buffer {
  if (texts.some((text) => text.includes('\0')))
    throw new Error('the description of the process tree is invalid: a value contains a NUL character');
  return bytesOf(texts.map((text) => `${text}\0`).join(''));
}
