// What the process of a task may do: what its krgrun may at home, by the kernel's word, on whichever node.
import { join } from 'node:path';
import {
  homeOf,
  ok,
  refuse,
  refused,
  withContext,
  type Result,
  type TaskStart__Output,
} from '../../../proto';
import type { Cgroups } from '../../platform/linux/cgroups';
import { readProcessSnapshot } from '../../platform/linux/proc/process-snapshot';
import type { Caller } from '../../platform/native/peer-credentials';
import { kernelLimits, kernelCredentials } from '../../platform/native/program-credentials';

/** Says what a krgrun may do, in words for krg-run-as, or why nobody starts a task for it. */
export type ReadCredentials = (krgrun: Caller) => Result<string[]>;

/** The command that becomes the process of a task. */
export type RunAsCommand = (start: TaskStart__Output) => string[];

/** `ReadRights` of a machine. */
export function readTaskCredentials(cgroups: Cgroups, krgrun: Caller): Result<string[]> {
  // first: whoever is its user's alone after that was so then
  const cgroup = cgroups.nameOf(krgrun.pid) === undefined ? cgroups.pathOf(krgrun.pid) : undefined;
  const procTexts = readProcessSnapshot(krgrun.pid);
  if (procTexts === undefined) return refuse('task-caller-exited', { pid: krgrun.pid });
  const credentials = kernelCredentials(procTexts, krgrun, 0);
  if (!credentials.ok)
    return refused({
      ...withContext('this process cannot start a task', credentials.error),
      kind: 'not-permitted',
    });
  return ok([
    ...credentials.value,
    ...kernelLimits(procTexts),
    ...(cgroup === undefined ? [] : [`cgroup=${cgroup}`]),
  ]);
}

/**
 * `BecomeTask` of the machine `self`. What is at home there shares the weight and the limits of its krgrun's
 * cgroup; all others are in one beside the bodies, where they weigh what these do.
 */
export function buildRunAsCommand(
  nativeDirectory: string,
  cgroups: Cgroups,
  selfId: number,
  { pid, uid, gid, credentials, directory }: TaskStart__Output,
): string[] {
  const isHome = homeOf(pid) === selfId;
  const credentialArgs = credentials.length > 0 ? credentials : unprivilegedCredentials(uid, gid);
  return [
    join(nativeDirectory, 'krg-run-as'),
    ...credentialArgs.filter((arg) => isHome || !arg.startsWith('cgroup=')),
    `cgroup=${cgroups.make('tasks')}`,
    `directory=${directory}`,
    '--',
  ];
}

// The home is the agent of a user, who would say of himself what he likes.
function unprivilegedCredentials(uid: number, gid: number): string[] {
  return [
    `users=${uid}:${uid}:${uid}`,
    `groups=${gid}:${gid}:${gid}`,
    'capabilities=0:0:0:ffffffffffffffff:0',
    'secure=0:0',
    'nice=0',
    'schedule=0:0',
    'oom=0',
  ];
}
