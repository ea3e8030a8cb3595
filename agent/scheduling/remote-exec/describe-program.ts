// The preflight check and description for remote exec, which starts a program directly on another node. Runs
// on the home node, and inspects the krgrun process that is about to execute the program. Only state that
// survives `execve` matters, so krgrun's memory and its close-on-exec descriptor are ignored.
import {
  toOwnerFields,
  ok,
  refusal,
  refuse,
  type OwnerFields,
  type Result,
  type TreeDescription,
  type Refusal,
  type UserCredentials__Output,
} from '../../../proto';
import { decodeSets, withRecordChanges } from '../../../proto/capability-cgroup';
import { failure, refused } from '../../../proto/errors';
import type { HomeRecord } from '../../platform/daemon/record-store';
import type { AgentContext } from '../../context';
import { groupPossibleDuplicates, planLaunch, type LaunchPlan } from './program-descriptors';
import type { Reserve } from './launch-quota';
import type { ProgramSpec } from './program';
import type { RunRequest } from './run-request';
import type { ProcessFd } from '../../platform/native/channel';
import { resolveExecutables } from './executable';
import { describeParent } from '../../migration/common/describe-parent';
import { findRestrictedFiles } from '../../migration/preflight/restricted-files';
import { DescriptorIndex } from '../../migration/preflight/descriptor-index';
import { identifyFiles } from '../../migration/preflight/file-identity';
import { whyRootCannotUseHomefs } from '../../migration/trees/tree-sandbox';
import { processRelationsOf } from '../../migration/trees/process-relations';
import { compareOpenFiles } from '../../platform/native/open-files';
import {
  readMounts,
  readFileCredentials,
  readProcLink,
  readUptimeMs,
  readWorkingDirectory,
  TICK_MS,
  type ProcFd,
} from '../../platform/linux/proc/proc';
import { nodeFileReason } from '../../migration/preflight/kernel-files';
import { toOwner, treeUser, type FileUser } from '../../platform/linux/proc/credentials';
import { readProcessSnapshot } from '../../platform/linux/proc/process-snapshot';
import type { Caller } from '../../platform/native/peer-credentials';
import { callerMismatchReason } from '../../platform/native/program-credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readHardLimits } from '../../platform/linux/proc/hard-limits';
import { labelReason } from '../../migration/preflight/confinement';
import { processesReason, outsideFactsOfLocal } from '../../migration/preflight/tree-facts';
import { listTreeFiles, type TreeFile } from '../../migration/preflight/tree-files';
import { subordinateGroupReason } from '../../platform/linux/subordinate-ids';
import { anyUserRef, processRef } from '../../platform/linux/proc/process-ref';

// The heap that a launch needs for a descriptor. A path takes up to two bytes per character, in the facts and again
// in the description.
const DESCRIPTOR_BYTES = 1024;
const BYTES_PER_PATH_CHARACTER = 4;

/** The state that the program inherits from the krgrun process. */
export interface LaunchFacts extends LaunchPlan {
  readonly process: NodeProcess;
  /**
   * The user's credentials. They are read once and compared with the caller's, because the
   * process can execute a setuid program at any time while another process holds the connection.
   */
  readonly user: UserCredentials__Output | 'root';
  /** The descriptors that hold file locks, which stay open on the home node. */
  readonly keptFds: readonly number[];
  /** The open files and the working directory, which the target opens by path. */
  readonly files: readonly TreeFile[];
}

/**
 * Checks whether krgrun's state can be recreated on another node, and plans the descriptors. A refusal means
 * that the program must start locally, or that CRIU must migrate krgrun before the exec.
 *
 * `connection` is krgrun's socket to the agent, the only descriptor that the exec closes. The close-on-exec
 * flags in /proc are unreliable: a pty opened by TIOCGPTPEER with O_CLOEXEC shows the flag forever, even
 * after the flag is cleared.
 *
 * @param reserve charges the descriptors to the user's quota, because the caller keeps them for the whole launch
 */
export async function gatherLaunchFacts(
  agent: Pick<AgentContext, 'table' | 'files' | 'remoteTrees' | 'cgroups'>,
  process: NodeProcess,
  { connection, nodeFiles, caller }: Pick<RunRequest, 'connection' | 'nodeFiles'> & { caller: Caller },
  reserve: Reserve,
): Promise<Result<LaunchFacts>> {
  const { table } = agent;
  const index = new DescriptorIndex(agent);
  const context = {
    table,
    index,
    files: agent.files,
    reference: 'self' as const,
    record: () => decodeSets(capabilityName(agent, process)),
    nodeName: (pid: number) => agent.remoteTrees.nodeNameOf(pid),
  };
  const blocker =
    (process.kind === 'local' ? undefined : refusal('launch-from-guest')) ??
    childrenReason(agent, process) ??
    processesReason([process], context) ??
    namespaceReason(process) ??
    (await labelReason(agent.files, [process]));
  if (blocker !== undefined) return refused(blocker);
  const open = await listDescriptors(agent, process, caller, reserve);
  if (!open.ok) return open;
  const inheritedFds = open.value.filter(({ fd }) => fd !== connection);
  const descriptors: ProcessFd[] = inheritedFds.map((fd) => ({ pid: process.pid, fd }));
  const verified = readCallerUser(process, caller);
  if (!verified.ok) return verified;
  const user = verified.value;
  const outside = {
    ...(await outsideFactsOfLocal(process, descriptors, index)),
    restrictedFiles: await findRestrictedFiles(agent.files, user, descriptors),
  };
  const plan = planLaunch(
    descriptors,
    outside,
    await findDuplicatedFds(agent, process, inheritedFds),
    nodeFiles,
  );
  if (!plan.ok) return plan;
  const reopened = plan.value.inheritedFds.map((fd) => ({ pid: process.pid, fd }));
  const pathReason =
    nodeFileReason(new Set([process.pid]), reopened, readMounts('self')) ??
    (await foreignDirectoryReason(agent, process).catch((error: unknown) =>
      failure('cannot examine the working directory', error),
    ));
  if (pathReason !== undefined) return refused(pathReason);
  return ok({
    process,
    user,
    keptFds: inheritedFds.filter((fd) => fd.locks.length > 0).map((fd) => fd.fd),
    files: listReopenedFiles(process, reopened, nodeFiles),
    ...plan.value,
  });
}

async function listDescriptors(
  { files }: Pick<AgentContext, 'files'>,
  process: NodeProcess,
  { uid }: Caller,
  reserve: Reserve,
): Promise<Result<ProcFd[]>> {
  const found = await files.descriptors([anyUserRef(process)]);
  if ('reason' in found) return refused(found.reason);
  const open = found.open.flat();
  const bytes = open.reduce(
    (sum, { link }) => sum + DESCRIPTOR_BYTES + BYTES_PER_PATH_CHARACTER * link.length,
    0,
  );
  return reserve(bytes) ? ok(open) : refuse('launch-quota-exceeded', { uid });
}

// The target enters the working directory by its path. Another user chooses that path in a private mount namespace.
async function foreignDirectoryReason(
  { files }: Pick<AgentContext, 'files'>,
  { outerPid }: NodeProcess,
): Promise<Refusal | undefined> {
  const [directory] = await files.follow([`/proc/${outerPid}/cwd`]);
  return directory === undefined || readMounts('self').has(directory.mountId)
    ? undefined
    : refusal('directory-from-other-mount-namespace', { path: directory.path });
}

function listReopenedFiles(
  { outerPid }: NodeProcess,
  descriptors: readonly ProcessFd[],
  nodeFiles: boolean,
): TreeFile[] {
  return listTreeFiles(descriptors, [], nodeFiles ? [] : [readWorkingDirectory(outerPid) ?? []].flat());
}

function readCallerUser({ pid, outerPid }: NodeProcess, caller: Caller): Result<LaunchFacts['user']> {
  const { status, loginUid } = readProcessSnapshot(outerPid) ?? {};
  if (status === undefined) return refuse('launch-canceled', { pid });
  const { user } = treeUser([status], [loginUid]);
  const obstacle =
    callerMismatchReason(status, caller) ?? (user === 'root' ? undefined : subordinateGroupReason(user));
  return obstacle === undefined ? ok(user) : refused(obstacle);
}

/** Returns the credentials with which the agent looks up the files of a program. */
export function fileUserOf({ user, process }: LaunchFacts): FileUser {
  return user === 'root' ? readFileCredentials(process.outerPid) : user;
}

// Any child, even a zombie, prevents remote exec, because the child would have to move too.
function childrenReason(
  { table }: Pick<AgentContext, 'table'>,
  { outerPid }: NodeProcess,
): Refusal | undefined {
  const child = table.all().find((other) => other.parentOuterPid === outerPid);
  return child === undefined
    ? undefined
    : refusal('launch-has-child', { pid: child.pid, comm: child.stat.comm });
}

function namespaceReason({ outerPid }: NodeProcess): Refusal | undefined {
  const foreign = ['ipc', 'time', 'time_for_children', 'pid_for_children'].find(
    (name) => readProcLink(outerPid, `ns/${name}`) !== readProcLink('self', `ns/${name}`),
  );
  return foreign === undefined ? undefined : refusal('launch-private-namespace', { name: foreign });
}

async function findDuplicatedFds(
  { files }: Pick<AgentContext, 'files'>,
  { outerPid }: NodeProcess,
  inheritedFds: readonly ProcFd[],
): Promise<Map<number, number>> {
  const groups = groupPossibleDuplicates(inheritedFds);
  const found = await compareOpenFiles(
    files,
    groups.map((group) => group.map(({ fd }) => ({ outerPid, fd }))),
  );
  return new Map(
    groups
      .flatMap((group, groupIndex) =>
        group.map(({ fd }, index): [number, number] => [
          fd,
          group[found[groupIndex]?.[index] ?? index]?.fd ?? fd,
        ]),
      )
      .filter(([fd, first]) => fd !== first),
  );
}

/** Returns the process's current capability record, in its encoded form. */
export function capabilityName(agent: Pick<AgentContext, 'cgroups'>, { outerPid }: NodeProcess): string {
  return agent.cgroups.recordAt(agent.cgroups.pathOf(outerPid));
}

// Sets the lock flag in an encoded capability record. With `krgrun --lock`, the program is locked on the node
// where it starts and never migrates. `pinnedTo` also becomes the only allowed node.
function withLockFlag(name: string, pinnedTo: number | undefined): string {
  const record = decodeSets(name);
  if (record === undefined) return name;
  const nodes = pinnedTo === undefined ? record.nodes : { allow: [pinnedTo] };
  return withRecordChanges(name, record.ownerPid, { locked: true, nodes });
}

/** A description, with the fields that the home record takes from it. */
export type LaunchDescription = TreeDescription & OwnerFields & Pick<HomeRecord, 'limits' | 'hardLimits'>;

/**
 * Builds the description of the program that the target node receives in `Prepare`. With `nodeFiles`, the
 * program uses the target's file system, so the executable and working directory are not listed as required
 * files.
 */
export async function describeLaunch(
  agent: Pick<AgentContext, 'table' | 'cgroups' | 'guests' | 'peers' | 'files'>,
  facts: LaunchFacts,
  program: ProgramSpec,
  options: {
    migrationId: number;
    locked: boolean;
    pinnedTo?: number | undefined;
    nodeFiles: boolean;
  },
): Promise<LaunchDescription> {
  const { process } = facts;
  const { pid, outerPid, parentOuterPid, stat } = process;
  const name = capabilityName(agent, process);
  const user = fileUserOf(facts);
  const executed = options.nodeFiles ? [] : await resolveExecutables(agent.files, user, program);
  const executables = await identifyFiles(
    agent.files,
    (names, withHeader) => agent.files.find(user, '/', names, withHeader),
    'self',
    executed.map((path) => ({ path, use: 'executed', procPath: path })),
  );
  const ppid = agent.table.byOuterPid(parentOuterPid)?.pid ?? 0;
  return {
    tree: { pid, generation: 0, migrationId: options.migrationId },
    processes: [
      {
        pid,
        ppid,
        comm: program.comm,
        args: program.args,
        capabilities:
          options.locked || options.pinnedTo !== undefined ? withLockFlag(name, options.pinnedTo) : name,
        uid: user.uid,
      },
    ],
    channels: await Promise.all(
      facts.channels.map(async (channel) => ({
        ...channel,
        key: channel.restoreKey,
        tty: await agent.files.channelTerminal(processRef(process, toOwner(facts.user)), channel),
      })),
    ),
    files: [
      ...(await identifyFiles(
        agent.files,
        (names, withHeader) => agent.files.follow(names, withHeader),
        'self',
        facts.files,
      )),
      ...executables,
    ],
    ...toOwnerFields(facts.user),
    hardLimits: readHardLimits([process], toOwner(facts.user)),
    homefsObstacle: whyRootCannotUseHomefs([outerPid], facts.user),
    rssBytes: stat.rssBytes,
    hugePagesBytes: 0,
    cpuFeatures: [],
    criuVersion: '',
    cpuMs: 0,
    ppid,
    ...describeParent(agent.table, process, toOwner(facts.user), false),
    relations: processRelationsOf(agent, process),
    limits: agent.cgroups.limitsAt(agent.cgroups.pathOf(outerPid)),
    startTimeMs: Math.round(Date.now() - readUptimeMs() + stat.startTicks * TICK_MS),
  };
}
