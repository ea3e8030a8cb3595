// Turns the frozen original processes of a migrated tree into deputies, on the home node after the commit. A
// deputy is a small relay that keeps the original's PID, parent and descriptors. The helper krg-inject uses
// ptrace to make each process execute krg-deputy.
import { join } from 'node:path';
import type { AgentContext } from '../../context';
import { Cgroups } from '../../platform/linux/cgroups';
import { execFile } from '../../platform/linux/child-process';
import type { ChannelPlan } from '../../platform/native/channel';
import { deputyChannels, encodeDeputyPlan } from '../../platform/native/deputy-plan';
import { deputyId } from '../../platform/native/native-sockets';
import {
  isStillOriginal,
  type FrozenProcess,
  type FrozenRecord,
  type FrozenTree,
  type FrozenTrees,
} from './frozen-trees';
import { returnToOrigin } from './return-to-origin';
import { attempt, readStat } from '../../platform/linux/proc/proc';
import { SANDBOX_PROGRAM_DIRECTORY } from '../../platform/linux/process-table';

const INJECT_TIMEOUT_MS = 10_000;
// Exit statuses of krg-inject.
const EXIT_NO_MEMORY_HOLDER = 3;
const EXIT_PRIVILEGED = 4;
// Retrying is safe: if krg-inject is killed, the process cannot resume unaided and can be injected again.
const MAX_ATTEMPTS = 3;

/** The parts of the agent that are needed to run krg-inject. */
type InjectorContext = Pick<
  AgentContext,
  'guests' | 'cgroups' | 'nativeDirectory' | 'nativeSockets' | 'failpoints' | 'homeLocks' | 'log'
>;

/**
 * The cgroup.procs files of the cgroup in which a deputy starts, and of the deputy's final cgroup if that
 * differs.
 */
interface DeputyCgroups {
  readonly procs: string;
  readonly finalProcs: string | undefined;
}

/**
 * Builds the arguments of krg-inject for one process. The deputy keeps the process's command line, so that
 * the output of ps does not change. The values of the secret variables come from `secretVariables`.
 */
export function injectArguments(
  process: Pick<
    FrozenProcess,
    | 'pid'
    | 'outerPid'
    | 'startTicks'
    | 'owner'
    | 'comm'
    | 'args'
    | 'dumpedSignals'
    | 'wasStopped'
    | 'keptFds'
    | 'ownLocked'
    | 'privateResources'
  >,
  { procs, finalProcs }: DeputyCgroups,
  deputyProgram: string,
  channels: readonly ChannelPlan[],
  holderProcs?: string,
): string[] {
  const { ownLocked = [], owner, privateResources } = process;
  const plan = encodeDeputyPlan({
    pid: process.pid,
    name: process.comm,
    channels: deputyChannels(channels, process.pid),
    keptFds: process.keptFds,
    lockedFds: ownLocked,
    dumpedSignals: process.dumpedSignals,
    hasPrivateTerminal: privateResources.includes('TTY'),
    hasPrivateIpc: privateResources.includes('IPC'),
    representsGroup: privateResources.includes('GROUP'),
  });
  const environment = [
    `KRG_DEPUTY_PLAN=${plan}`,
    'KRG_ADDRESS',
    ...(ownLocked.length > 0 ? ['KRG_LOCKS'] : []),
  ];
  return [
    '--pid',
    String(process.outerPid),
    '--start',
    String(process.startTicks),
    ...(owner.uid === 0 ? [] : ['--owner', `${owner.uid}:${owner.gid}`]),
    '--procs',
    procs,
    ...(finalProcs === undefined ? [] : ['--stay', finalProcs]),
    ...(holderProcs === undefined ? [] : ['--holder', holderProcs]),
    ...(process.wasStopped === true ? ['--stopped'] : []),
    '--exec',
    deputyProgram,
    ...environment.flatMap((entry) => ['--env', entry]),
    '--',
    ...(process.args.length > 0 ? process.args : [process.comm]),
  ];
}

/**
 * Turns every process of the tree into a deputy, children before parents. With `needsMemoryHolder`, each
 * process whose pages are still needed for post-copy leaves behind a memory holder, a process that keeps the
 * original's memory alive. The holder is added to the tree's record.
 *
 * @returns undefined on success, or the last failure. Processes that failed never run the
 *   original program again. A process that has executed another program is killed, and is no failure.
 */
export async function injectDeputies(
  agent: InjectorContext,
  frozen: FrozenTrees,
  tree: FrozenTree,
  needsMemoryHolder: boolean,
): Promise<InjectFailure | undefined> {
  let failure: InjectFailure | undefined;
  if (frozen.isFrozenExternally(tree)) frozen.relocateFreezer(tree);
  for (const process of tree.record.processes.toReversed())
    failure =
      (await injectDeputy(agent, frozen, tree, process, needsMemoryHolder && process.isLazy)) ?? failure;
  return failure;
}

/** Why a process has not become a deputy yet. */
export interface InjectFailure {
  readonly message: string;
  /**
   * No memory holder could be created, so the process can become a deputy only after post-copy has finished.
   */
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
  for (let attempts = 0; attempts < MAX_ATTEMPTS && isStillOriginal(process); attempts++) {
    failure = await runInjector(agent, frozen, tree, process, needsMemoryHolder);
    if (failure === undefined) {
      killUnlessDeputy(process);
      return undefined;
    }
    if (failure.waitsForMemory) break;
  }
  return failure === undefined || !isStillOriginal(process)
    ? undefined
    : {
        ...failure,
        message: `${process.pid} (${process.comm}) could not be replaced by a deputy: ${failure.message}`,
      };
}

// The user can replace the injected code, and execute a privileged program instead of the deputy. A further
// injection would pass that program's descriptors to a deputy, from which the user could copy them.
function killUnlessDeputy(original: FrozenProcess): void {
  if (isStillOriginal(original)) attempt(() => process.kill(original.outerPid, 'SIGKILL'));
}

// Returns undefined if the original program is gone, whichever program the process runs now.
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
  // A deputy could never start in a cgroup that another program has frozen. If the original cgroup is frozen
  // or could be, the deputy starts in a temporary cgroup.
  const transitCgroups =
    cgroups.isUserControlled(origin) || cgroups.isFrozenOrUnderFrozen(origin) ? [`${freezeCgroup}-out`] : [];
  const environment = secretVariables(agent, record, process);
  const [program = '', ...rest] = failpoints.command('krg-inject', join(nativeDirectory, 'krg-inject'));
  try {
    for (const path of transitCgroups) Cgroups.ensure(path);
    const paths = cgroupsToEnter(cgroups, transitCgroups, origin);
    const args = argumentsFor(agent, tree, process, paths, needsMemoryHolder);
    const { stdout, stderr } = await execFile(program, [...rest, ...args], {
      timeout: INJECT_TIMEOUT_MS,
      environment,
    });
    // krg-inject prints the memory holder's PID, if there is a holder.
    if (Number(stdout) > 0) recordMemoryHolder(frozen, tree, process, Number(stdout));
    if (stderr !== '')
      agent.log.warn({ pid: process.pid, warning: stderr.trim() }, 'the deputy did not start normally');
    return undefined;
  } catch (error) {
    return toInjectFailure(error);
  } finally {
    for (const path of transitCgroups) {
      // The owner of a delegated cgroup can make krg-inject's move to the original cgroup fail.
      await returnToOrigin(cgroups, path, origin).catch(() => undefined);
      Cgroups.remove(path);
    }
  }
}

function recordMemoryHolder(
  frozen: FrozenTrees,
  tree: FrozenTree,
  { pid, owner }: FrozenProcess,
  outerPid: number,
): void {
  const holder = { pid, outerPid, startTicks: readStat(outerPid)?.startTicks ?? 0, uid: owner.uid };
  frozen.update(tree, { memoryHolders: [...(tree.record.memoryHolders ?? []), holder] });
}

// The owner of a delegated cgroup can keep the origin from being recreated. The deputy then leaves the temporary
// cgroup through `returnToOrigin`, which has fallbacks.
function cgroupsToEnter(cgroups: Cgroups, transitCgroups: readonly string[], origin: string): string[] {
  const restore = (): string[] => [cgroups.restoreOrigin(origin)];
  return transitCgroups.length > 0 ? [...transitCgroups, ...(attempt(restore) ?? [])] : restore();
}

function argumentsFor(
  agent: InjectorContext,
  { record, freezeCgroup }: FrozenTree,
  process: FrozenProcess,
  cgroupPaths: readonly string[],
  needsMemoryHolder: boolean,
): string[] {
  const [procs = '', finalProcs] = cgroupPaths.map((path) => join(path, 'cgroup.procs'));
  const deputy = join(programDirectoryFor(agent, record), 'krg-deputy');
  const holderProcs = needsMemoryHolder ? join(freezeCgroup, 'cgroup.procs') : undefined;
  // --wake continues the deputy of a stopped descendant. A descendant's stop concerns only its parent,
  // which has migrated too. Only the root's deputy must mirror a stop. A stop that the images have missed
  // stays, so that the stop reaches the guest.
  const wake = process.pid !== record.pid && process.wasStopped === true ? ['--wake'] : [];
  return [...wake, ...injectArguments(process, { procs, finalProcs }, deputy, record.channels, holderProcs)];
}

// Every user can read krg-inject's arguments, and could bind an address before the deputy does.
function secretVariables(
  { nativeSockets, homeLocks }: InjectorContext,
  record: FrozenRecord,
  { pid, ownLocked = [] }: FrozenProcess,
): NodeJS.ProcessEnv {
  return {
    KRG_ADDRESS: nativeSockets.address('deputy', deputyId(pid, record.migrationId)),
    ...(ownLocked.length > 0 && { KRG_LOCKS: homeLocks.addressFor(record.pid) }),
  };
}

function toInjectFailure(error: unknown): InjectFailure | undefined {
  const { code } = error as { code?: unknown };
  if (code === EXIT_PRIVILEGED) return undefined;
  const message = error instanceof Error ? (error.message.trim().split('\n').at(-1) ?? '') : String(error);
  return { message, waitsForMemory: code === EXIT_NO_MEMORY_HOLDER };
}

// Returns the directory of krg's programs as the tree sees it. A tree that a guest forked on this node lives
// in the guest's sandbox, where `nativeDirectory` would lead to the files of the guest's home node.
function programDirectoryFor(
  { guests, nativeDirectory }: InjectorContext,
  { parentCgroup }: FrozenRecord,
): string {
  const isInSandbox =
    parentCgroup !== undefined && guests.ofCgroup(parentCgroup)?.record.sandbox !== undefined;
  return isInSandbox ? SANDBOX_PROGRAM_DIRECTORY : nativeDirectory;
}
