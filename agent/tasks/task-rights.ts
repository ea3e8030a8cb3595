// What the process of a task may do: what its krgrun may at home, by the kernel's word, on whichever node.
import { join } from 'node:path';
import { homeOf, ok, legacyRefuse, type Result, type TaskStart__Output } from '../../proto';
import type { Cgroups } from '../linux/cgroups';
import { readKernelTexts } from '../linux/proc/exec-texts';
import type { Caller } from '../native/peer-credentials';
import { kernelLimits, kernelRights } from '../native/program-rights';

/** Says what a krgrun may do, in words for krg-become, or why nobody starts a task for it. */
export type ReadRights = (krgrun: Caller) => Result<string[]>;

/** The command that becomes the process of a task. */
export type BecomeTask = (start: TaskStart__Output) => string[];

/** `ReadRights` of a machine. */
export function readRights(cgroups: Cgroups, krgrun: Caller): Result<string[]> {
  // first: whoever is its user's alone after that was so then
  const cgroup = cgroups.nameOf(krgrun.pid) === undefined ? cgroups.pathOf(krgrun.pid) : undefined;
  const kernel = readKernelTexts(krgrun.pid);
  if (kernel === undefined) return legacyRefuse('not-found', 'whoever asked for the task has ended');
  const rights = kernelRights(kernel, krgrun, 0);
  if (!rights.ok)
    return legacyRefuse('not-permitted', `no task begins for this process: ${rights.error.sentence}`);
  return ok([
    ...rights.value,
    ...kernelLimits(kernel),
    ...(cgroup === undefined ? [] : [`cgroup=${cgroup}`]),
  ]);
}

/**
 * `BecomeTask` of the machine `self`. What is at home there shares the weight and the limits of its krgrun's
 * cgroup; all others are in one beside the bodies, where they weigh what these do.
 */
export function becomeTask(
  nativeDirectory: string,
  cgroups: Cgroups,
  self: number,
  { pid, uid, gid, rights, directory }: TaskStart__Output,
): string[] {
  const isHome = homeOf(pid) === self;
  const said = rights.length > 0 ? rights : ordinaryRights(uid, gid);
  return [
    join(nativeDirectory, 'krg-become'),
    ...said.filter((word) => isHome || !word.startsWith('cgroup=')),
    `cgroup=${cgroups.make('tasks')}`,
    `directory=${directory}`,
    '--',
  ];
}

// The home is the agent of a user, who would say of himself what he likes.
function ordinaryRights(uid: number, gid: number): string[] {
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
