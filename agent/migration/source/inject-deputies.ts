// Turns the frozen originals of a unit into its deputies: runs krg-inject for each member.
import { join } from 'node:path';
import type { AgentContext } from '../../context';
import { Cgroups } from '../../platform/linux/cgroups';
import { execFile } from '../../platform/linux/child-process';
import type { ChannelPlan } from '../../platform/native/channel';
import { deputyId } from '../../platform/native/native-sockets';
import {
  isStillOriginal,
  type FrozenProcess,
  type FrozenRecord,
  type FrozenTree,
  type FrozenTrees,
} from './frozen-trees';
import { readStat } from '../../platform/linux/proc/proc';
import { SANDBOX_PROGRAM_DIRECTORY } from '../../platform/linux/process-table';

const INJECT_TIMEOUT_MS = 10_000;
const EXIT_NO_MEMORY_HOLDER = 3; // exit status
// an injector that was killed leaves a process that can be injected again, and that cannot run by itself
const MAX_ATTEMPTS = 3;

/** What krg-inject is started with. */
type InjectorContext = Pick<
  AgentContext,
  'guests' | 'cgroups' | 'nativeDirectory' | 'nativeSockets' | 'failpoints' | 'homeLocks'
>;

/** KRG_CHANNELS of one member: the channels whose home descriptor it keeps. */
export function formatChannelsVariable(channels: readonly ChannelPlan[], pid: number): string {
  return channels
    .filter((channel) => channel.pid === pid)
    .map(
      (channel) =>
        `${channel.id}:${channel.kind}:${channel.direction}:${channel.fd}${channel.shared ? ':s' : ''}`,
    )
    .join(',');
}

/** The cgroup.procs of the cgroup where a deputy begins, and of the one where it stays if that is another. */
interface DeputyCgroups {
  readonly procs: string;
  readonly finalProcs: string | undefined;
}

/** Arguments of krg-inject for one member; its command line stays what ps shows. */
export function injectArguments(
  process: Pick<
    FrozenProcess,
    | 'pid'
    | 'outerPid'
    | 'comm'
    | 'args'
    | 'dumpedSignals'
    | 'wasStopped'
    | 'keptFds'
    | 'ownLocked'
    | 'privateResources'
  >,
  { procs, finalProcs }: DeputyCgroups,
  deputy: { readonly program: string; readonly address: string; readonly locks?: string },
  channels: readonly ChannelPlan[],
  holderProcs?: string,
): string[] {
  const { ownLocked = [] } = process;
  const environment = [
    `KRG_DEPUTY=${process.pid}`,
    `KRG_ADDRESS=${deputy.address}`,
    `KRG_CHANNELS=${formatChannelsVariable(channels, process.pid)}`,
    `KRG_COMM=${process.comm}`,
    `KRG_SEEN=${process.dumpedSignals.join(',')}`,
    `KRG_KEPT=${process.keptFds.join(',')}`,
    ...(ownLocked.length > 0 ? [`KRG_LOCKED=${ownLocked.join(',')}`, `KRG_LOCKS=${deputy.locks ?? ''}`] : []),
    ...process.privateResources.map((name) => `KRG_OWN_${name}=1`),
  ];
  return [
    '--pid',
    String(process.outerPid),
    '--procs',
    procs,
    ...(finalProcs === undefined ? [] : ['--stay', finalProcs]),
    ...(holderProcs === undefined ? [] : ['--holder', holderProcs]),
    ...(process.wasStopped === true ? ['--stopped'] : []),
    '--exec',
    deputy.program,
    ...environment.flatMap((entry) => ['--env', entry]),
    '--',
    ...(process.args.length > 0 ? process.args : [process.comm]),
  ];
}

/**
 * Every member becomes a deputy, children before parents; one whose memory is still needed leaves a holder
 * behind, which is noted in its record. Resolves with why some did not; they stay frozen and never run again.
 */
export async function injectDeputies(
  agent: InjectorContext,
  frozen: FrozenTrees,
  tree: FrozenTree,
  needsMemoryHolder: boolean,
): Promise<InjectFailure | undefined> {
  let failure: InjectFailure | undefined;
  if (frozen.isFrozenExternally(tree)) frozen.relocateFreezer(tree);
  for (const process of [...tree.record.processes].reverse())
    failure =
      (await injectDeputy(agent, frozen, tree, process, needsMemoryHolder && process.isLazy)) ?? failure;
  return failure;
}

/** Why a member is no deputy yet. */
export interface InjectFailure {
  readonly message: string;
  /** Nobody could be made to hold its memory: it becomes one when that is across. */
  readonly waitsForMemory: boolean;
}

async function injectDeputy(
  agent: InjectorContext,
  frozen: FrozenTrees,
  tree: FrozenTree,
  process: FrozenProcess,
  needsMemoryHolder: boolean,
): Promise<InjectFailure | undefined> {
  let failure: InjectFailure | undefined;
  for (
    let attempts = 0;
    attempts < MAX_ATTEMPTS && failure?.waitsForMemory !== true && isStillOriginal(process);
    attempts++
  )
    failure = await runInjector(agent, frozen, tree, process, needsMemoryHolder);
  return failure === undefined || !isStillOriginal(process)
    ? undefined
    : {
        ...failure,
        message: `${process.pid} (${process.comm}) could not be replaced by a deputy: ${failure.message}`,
      };
}

async function runInjector(
  agent: InjectorContext,
  frozen: FrozenTrees,
  tree: FrozenTree,
  process: FrozenProcess,
  needsMemoryHolder: boolean,
): Promise<InjectFailure | undefined> {
  const { cgroups, nativeDirectory, failpoints } = agent;
  const { record, freezeCgroup } = tree;
  const origin = record.origins[process.outerPid] ?? cgroups.path('');
  // In what somebody has frozen it would never begin.
  const transitCgroups =
    cgroups.isUserControlled(origin) || cgroups.isFrozenOrUnderFrozen(origin) ? [`${freezeCgroup}-out`] : [];
  const args = argumentsFor(agent, tree, process, [...transitCgroups, origin], needsMemoryHolder);
  const [program = '', ...rest] = failpoints.command('krg-inject', join(nativeDirectory, 'krg-inject'));
  try {
    for (const path of [origin, ...transitCgroups]) Cgroups.ensure(path);
    const { stdout } = await execFile(program, [...rest, ...args], { timeout: INJECT_TIMEOUT_MS });
    const holderOuterPid = Number(stdout); // of the holder, if there is one
    const memoryHolder = {
      pid: process.pid,
      outerPid: holderOuterPid,
      startTicks: readStat(holderOuterPid)?.startTicks ?? 0,
    };
    if (holderOuterPid > 0)
      frozen.update(tree, { memoryHolders: [...(record.memoryHolders ?? []), memoryHolder] });
    return undefined;
  } catch (error) {
    return toInjectFailure(error);
  } finally {
    for (const path of transitCgroups) Cgroups.remove(path);
  }
}

function argumentsFor(
  agent: InjectorContext,
  { record, freezeCgroup }: FrozenTree,
  process: FrozenProcess,
  cgroupPaths: readonly string[],
  needsMemoryHolder: boolean,
): string[] {
  const [procs = '', finalProcs] = cgroupPaths.map((path) => join(path, 'cgroup.procs'));
  const deputy = {
    program: join(programDirectoryFor(agent, record), 'krg-deputy'),
    address: agent.nativeSockets.address('deputy', deputyId(process.pid, record.migrationId)),
    locks: (process.ownLocked ?? []).length > 0 ? agent.homeLocks.addressFor(record.pid) : '',
  };
  const holderProcs = needsMemoryHolder ? join(freezeCgroup, 'cgroup.procs') : undefined;
  // stopped or continued: for members that is between them and their parents, where those are
  const wake = process.pid === record.pid ? [] : ['--wake'];
  return [...wake, ...injectArguments(process, { procs, finalProcs }, deputy, record.channels, holderProcs)];
}

function toInjectFailure(error: unknown): InjectFailure {
  const message = error instanceof Error ? (error.message.trim().split('\n').at(-1) ?? '') : String(error);
  return { message, waitsForMemory: (error as { code?: unknown }).code === EXIT_NO_MEMORY_HOLDER };
}

// Where it finds krg's programs: in a room all others are its home's files.
function programDirectoryFor(
  { guests, nativeDirectory }: InjectorContext,
  { parentCgroup }: FrozenRecord,
): string {
  const isInSandbox =
    parentCgroup !== undefined && guests.ofCgroup(parentCgroup)?.record.sandbox !== undefined;
  return isInSandbox ? SANDBOX_PROGRAM_DIRECTORY : nativeDirectory;
}
