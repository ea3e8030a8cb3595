// The shim of a unit that arrives: started in the guest namespace, and told what to restore (PLAN and START
// of docs/native-protocol.md).
import { bytesOf } from '../../../proto/byte-text';
import { makeTraversable, makePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import type { TreeDescription__Output } from '../../../proto';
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
import {
  NO_CONFIG_ARGUMENT,
  schedulingAttributeLines,
  userPlanLines,
} from '../../platform/criu/unprivileged-images';
import { FRAME } from '../../platform/native/frames';
import { pagesId, waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { ClocksUs } from '../../platform/linux/proc/clocks';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'failpoints' | 'guestNamespace' | 'nativeDirectory' | 'nativeSockets'
>;

const FIRST_CHANNEL_FD = 200; // CRIU's own descriptors are far above or below; one number a channel
const RESTORE_MEMORY_FACTOR = 1.5; // times the memory of a unit: what CRIU takes while it restores
const PLAN_TIMEOUT_MS = 3000;
const FAILED_MESSAGE_OFFSET = 4; // of FAILED, behind the status
const PROGRAM_CHUNK_BYTES = 512 << 10; // a frame has 1 MiB at most

export interface ShimPlan {
  readonly pid: number;
  readonly generation: number;
  readonly migrationId: number;
  readonly description: TreeDescription__Output;
  readonly directory: string;
  /** Of a unit that begins here instead of being restored. */
  readonly program?: Buffer | undefined;
  /** How far its clocks are from those of this node's kernel. */
  readonly clockOffsets: ClocksUs;
  /** Where it sees its home's files; undefined: this node's own are those. */
  readonly sandbox?: SandboxRecord | undefined;
  /** Node whose files those are; undefined: its home's. */
  readonly fileServerNode?: number | undefined;
  /** Its images come from a host: root gives it nothing by their word. */
  readonly isFromUntrusted?: boolean;
  /** Known once its images are here. */
  readonly handedFiles?: readonly InheritedFile[];
}

/** A shim with its CRIU, both waiting: made for exactly this plan. */
export interface PlannedShim {
  readonly link: NativeLink;
  readonly payload: Buffer;
}

/**
 * Starts the shim of one incarnation, and CRIU in it. Rejects with what it said when it does not come up, or
 * cannot do what the plan says.
 */
export async function planShim(agent: Dependencies, plan: ShimPlan): Promise<PlannedShim> {
  if (plan.program === undefined) makePrivateDirectory(plan.directory);
  // CRIU goes back there from its room as its user, before the images are his
  if (plan.program === undefined && plan.description.user !== null) makeTraversable(plan.directory);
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
    await waitForClose(link); // the next one needs its name
    throw error;
  }
}

/**
 * The one that was started before the unit was frozen, unless that has died or the unit has changed since:
 * then another one.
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
  await waitForClose(earlyShim.link); // the next one needs its name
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

// CRIU puts all members into the root's capability cgroup.
function restoreCgroupName({ pid, generation, description }: ShimPlan): string {
  return `guests/${pid}.${generation}/${description.processes[0]?.capabilities || 'none'}`;
}

// What PLAN says: NUL-terminated strings.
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
  ]);
}

function criuLines(
  { config, failpoints, nativeDirectory }: Dependencies,
  { description: { user, processes }, directory, clockOffsets, sandbox }: ShimPlan,
): string[] {
  const command = failpoints.command('criu-restore', config.criu.command);
  return [
    `log=${join(directory, 'criu.out')}`,
    ...command.map((element) => `arg=${element}`),
    `preload=${join(nativeDirectory, 'krg-ctty.so')}`,
    ...(user !== null || sandbox !== undefined ? [`arg=${NO_CONFIG_ARGUMENT}`, `images=${directory}`] : []),
    ...(user === null ? [] : userPlanLines(user, clockOffsets, processes[0]?.capabilities ?? '')),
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

/** Has the unit begin, as its program says, up to where it is held. */
export function startLaunch(shim: NativeLink, pid: number, program: Buffer): void {
  for (let offset = 0; offset < program.length; offset += PROGRAM_CHUNK_BYTES)
    shim.send(FRAME.program, program.subarray(offset, offset + PROGRAM_CHUNK_BYTES));
  shim.send(FRAME.start, encodeStrings([`root=${pid}`, `pids=${pid}`]));
}

/**
 * What START says: who is restored, and the request for CRIU. `isLazy`: memory is missing from the images.
 */
export function startPayload(
  { pid, description, directory, sandbox, isFromUntrusted = false, handedFiles = [] }: ShimPlan,
  isLazy: boolean,
): Buffer {
  const imageDirectory = sandbox === undefined && description.user === null ? directory : '.'; // it was started there
  // CRIU opens files by their names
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
    ...(description.user === null || isFromUntrusted ? [] : schedulingAttributeLines(directory)),
    ...sockets.map(({ id, key }) => `socket=${id}:${settings.get(key) ?? '0'}`),
    `request=${restoreRequest({ directory: imageDirectory, inherit, isLazy, isUnprivileged: description.user !== null }).toString('hex')}`,
  ]);
}

function encodeStrings(texts: readonly string[]): Buffer {
  return bytesOf(texts.map((text) => `${text}\0`).join(''));
}
