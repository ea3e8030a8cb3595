// Determines the credentials of a task's process. A task is a JavaScript program launched by `krgrun --task`.
// Under root agents, the task runs with the credentials and limits that the home node's kernel reports for
// krgrun. The helper krg-run-as applies them.
import { join } from 'node:path';
import {
  homeOf,
  ok,
  refuse,
  refused,
  withContext,
  type Refusal,
  type Result,
  type TaskStart__Output,
} from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';
import { UNKNOWN_USER_NAME, whyOtherAccount } from '../../platform/linux/user-names';
import { lookUpAccount, whyAccountRefused } from '../../platform/native/account-check';
import type { Cgroups } from '../../platform/linux/cgroups';
import { mustRunIdle, whyNotIdle } from '../../platform/linux/idle-priority';
import type { Config } from '../../platform/config/config';
import { readProcessSnapshot } from '../../platform/linux/proc/process-snapshot';
import type { Caller } from '../../platform/native/peer-credentials';
import { claimUid } from '../../platform/linux/visiting-users';
import { decodeControl, encodeControl, toBits64, type RunAs } from '../../platform/wire/control';
import {
  childResources,
  kernelCredentials,
  kernelResources,
} from '../../platform/native/program-credentials';

type TaskPrivileges = Pick<TaskStart__Output, 'credentials' | 'limits'>;

/** Returns the credentials and limits of a krgrun process, or a refusal if that process may not launch tasks. */
export type ReadCredentials = (krgrun: Caller) => Result<TaskPrivileges>;

type TaskIdentity = Pick<TaskStart__Output, 'uid' | 'gid' | 'credentials'>;

/** Returns the command prefix that executes a task's process with the task's credentials. */
export type RunAsCommand = (start: TaskStart__Output) => string[];

/** Hides the task's environment from krg-run-as, which starts as root (native/guests/run-as/main.c). */
export const RUN_AS_VARIABLE_PREFIX = 'KRG_ENV_';

/** The root agent's implementation of ReadCredentials. */
export function readTaskCredentials(cgroups: Cgroups, krgrun: Caller): Result<TaskPrivileges> {
  // Read the cgroup first. If the process is then found to belong entirely to the caller's user, the same was
  // true when the cgroup was read.
  const callerCgroup = cgroups.pathOf(krgrun.pid);
  const limits = cgroups.limitsAt(callerCgroup) ?? null;
  // If the record promised a filter that the task lacks, a sandbox's filter would pass for that of krgrun.
  const hasFilter = decodeSets(cgroups.recordAt(callerCgroup))?.filtered === true;
  const procTexts = readProcessSnapshot(krgrun.pid);
  if (procTexts === undefined) return refuse('task-caller-exited', { pid: krgrun.pid });
  const credentials = kernelCredentials(procTexts, krgrun);
  if (!credentials.ok)
    return refused({
      ...withContext('this process cannot start a task', credentials.error),
      kind: 'not-permitted',
    });
  return ok({
    limits,
    credentials: encodeControl('RunAs', {
      credentials: { ...credentials.value, hasFilter },
      resources: childResources(kernelResources(procTexts)),
      cgroups: callerCgroup === undefined ? [] : [callerCgroup],
      umask: Number.parseInt(/^Umask:\t([0-7]+)$/m.exec(procTexts.status)?.[1] ?? '77', 8),
    }),
  });
}

/**
 * The root agent's implementation of RunAsCommand. On the home node, a task normally joins krgrun's cgroup, and
 * shares the CPU weight and limits. On other nodes, a task joins a cgroup below `tasks` with a copy of the limits.
 * So does a task whose krgrun is in a cgroup of krg outside `tasks`, such as a guest's cgroup. A task inherits
 * krgrun's idle priority on the home node.
 */
export function buildRunAsCommand(
  nativeDirectory: string,
  cgroups: Cgroups,
  config: Config,
  start: TaskStart__Output,
): string[] {
  const request = runAsRequestOf(start);
  const home = homeOf(start.pid) ?? 0;
  const callerCgroups = home === config.node.id ? (request.cgroups ?? []) : [];
  const isIdle = mustRunIdle(config, start.pid) || callerCgroups.some((path) => cgroups.isIdlePath(path));
  const preferred = callerCgroups.flatMap((path) =>
    cgroups.isOwnPath(path) ? (cgroups.taskCgroupAround(path) ?? []) : path,
  );
  const fallback = cgroups.makeTaskCgroup(home, start.limits ?? {}, isIdle);
  const encoded = encodeControl('RunAs', { ...request, cgroups: [...preferred, fallback] });
  return [join(nativeDirectory, 'krg-run-as'), encoded.toString('hex')];
}

/** Returns every group ID with which a task runs. */
export function groupsOf(start: TaskIdentity): number[] {
  const { gids, groups = [] } = runAsRequestOf(start).credentials;
  return [start.gid, gids.real, gids.effective, gids.saved, ...groups];
}

/**
 * Checks that this node may run a task for the task's user. Returns the task with the credentials that the task
 * gets on this node, or a refusal.
 */
export async function authorizeTaskUser(
  agent: Parameters<typeof whyAccountRefused>[0],
  start: TaskStart__Output,
): Promise<Result<TaskStart__Output>> {
  const { pid, uid, gid, userName, groupNames } = start;
  if (homeOf(pid) === agent.config.node.id) return ok(start);
  if ((await whyOtherAccount(uid, userName)) !== undefined)
    return refuse('task-uid-mismatch', {
      uid,
      homeName: userName === UNKNOWN_USER_NAME ? 'unassigned' : userName,
    });
  const accountReason = await whyAccountRefused(agent, { uid, gid, groups: groupsOf(start) }, groupNames);
  if (accountReason !== undefined) return refused(accountReason);
  const authorized = start.credentials.length > 0 ? ok(start) : await withOwnerCredentials(agent, start);
  if (!authorized.ok) return authorized;
  const realTimeReason = mustRunIdle(agent.config, pid) ? whyTaskNotIdle(start) : undefined;
  const reason = realTimeReason ?? (await claimUid(agent.config, uid, userName));
  return reason === undefined ? authorized : refused(reason);
}

// Gives a rootless agent's task the groups of the owner's account on this node, as a login would. Without those
// groups, the task could open a file that denies access to one of the groups.
//
// A root agent checks its users' accounts before it sends their tasks, so a node without accounts can rely on
// the home node. A rootless agent checks nothing, and its certificate may outlast the owner's account or group.
async function withOwnerCredentials(
  { config, nativeDirectory }: Parameters<typeof whyAccountRefused>[0],
  start: TaskStart__Output,
): Promise<Result<TaskStart__Output>> {
  const { uid, gid, userName } = start;
  const { name, memberships } = await lookUpAccount(nativeDirectory, uid, [gid]);
  if (name !== userName || !memberships.has(gid))
    return refuse('task-owner-without-account', { node: config.node.name, name: userName, uid, gid });
  const request = runAsRequestOf(start);
  const credentials = { ...request.credentials, groups: [...memberships] };
  return ok({ ...start, credentials: encodeControl('RunAs', { ...request, credentials }) });
}

function whyTaskNotIdle(start: TaskIdentity): Refusal | undefined {
  const { limits = [], policy } = runAsRequestOf(start).resources;
  return whyNotIdle(
    limits.map(({ hard }) => hard.low | hard.high),
    [policy],
  );
}

/**
 * Returns the request for krg-run-as. Throws if the credentials are malformed.
 *
 * A task arrives without credentials if its home node has a rootless agent. Such an agent could claim any
 * credentials, so the request has only a user ID and a group ID; `authorizeTaskUser` adds the groups.
 *
 * The bounding set is a mask, because krg-run-as can only drop capabilities. The task thus keeps the agent's
 * bounding set, like the task of any unrestricted login. A narrower set has no source: an account has no bounding
 * set, and the rootless agent's owner controls the set of krgrun.
 */
export function runAsRequestOf({ uid, gid, credentials }: TaskIdentity): RunAs {
  if (credentials.length > 0) return decodeControl('RunAs', credentials);
  const [none, all] = [toBits64(0n), toBits64(2n ** 64n - 1n)];
  return {
    credentials: {
      uids: { real: uid, effective: uid, saved: uid },
      gids: { real: gid, effective: gid, saved: gid },
      capabilities: { inheritable: none, permitted: none, effective: none, bounding: all, ambient: none },
      securebits: 0,
      noNewPrivs: false,
      hasFilter: false,
    },
    resources: { nice: 0, policy: 0, priority: 0, oomScoreAdj: 0 },
  };
}
