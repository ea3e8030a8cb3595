// Protects the agent against /proc/PID/status files that a user has made expensive. With newgidmap(1), a process in
// a user namespace can give itself 65,536 groups. The kernel then needs 16 ms to format the 450 KB of the status,
// and every fork and thread inherits the groups. The agent reads the status of every process on the main thread.
//
// After one such read, the agent stops reading the statuses of that account's processes in other user namespaces
// for a while, and uses a substitute. Processes of other accounts, and in the agent's namespace, are not affected.
import { statSync } from 'node:fs';
import { accountOf, type Account } from '../subordinate-ranges';
import { privateProcPath } from './private-procfs';
import { readLongProcFile } from './read-text';

/** A usual status has 1.5 KB. This limit allows more than 500 groups. */
export const MAX_USUAL_STATUS_BYTES = 8192;
const SUBSTITUTION_MS = 60_000;
const NOBODY = { uid: 65_534, gid: 65_534 };
const ALL_CAPABILITIES = '000001ffffffffff';

/** By account, the monotonic time in ms until which the statuses are not read. */
const substitutedUntilMs = new Map<Account, number>();

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** Returns the substitute if the status in a process's or thread's directory must not be read. May throw ENOENT. */
export function findSubstituteStatus(directory: string): string | undefined {
  for (const [account, untilMs] of substitutedUntilMs)
    if (untilMs < performance.now()) substitutedUntilMs.delete(account);
  const owner = substitutedUntilMs.size === 0 ? undefined : ownerInOtherNamespace(directory);
  return owner && substitutedUntilMs.has(accountOf(owner.uid))
    ? formatSubstitute(directory, owner)
    : undefined;
}

/**
 * Records a status above `MAX_USUAL_STATUS_BYTES`, or one that has blocked its readers. Returns the substitute, unless
 * root has assigned the groups. Throws if the process has exited.
 */
export function substituteLongStatus(directory: string): string | undefined {
  const owner = ownerInOtherNamespace(directory);
  if (owner === undefined) return undefined;
  substitutedUntilMs.set(accountOf(owner.uid), performance.now() + SUBSTITUTION_MS);
  return formatSubstitute(directory, owner);
}

/**
 * Returns the substitute for any process, without affecting later reads. Throws if the process has exited. Shows
 * root's process as nobody's, because a user's setuid program and a confined service also have the effective UID 0.
 */
export function substituteStatus(directory: string): string {
  const owner = statSync(privateProcPath(directory));
  return formatSubstitute(directory, owner.uid === 0 ? NOBODY : owner);
}

// The directory belongs to the effective IDs, even if the process is non-dumpable.
function ownerInOtherNamespace(directory: string): Owner | undefined {
  // The link ns/user would wait for an execve. Only root can give a new namespace the agent's own map.
  if (readLongProcFile(`${directory}/uid_map`) === readLongProcFile('/proc/self/uid_map')) return undefined;
  const owner = statSync(privateProcPath(directory));
  return owner.uid === 0 ? undefined : owner;
}

// Every unknown field has the value that makes the agent refuse most: the process is confined, and is permitted
// all capabilities, but has none in effect. Such a process neither migrates nor controls anything.
function formatSubstitute(directory: string, { uid, gid }: Owner): string {
  const [, pid = '0', tid = pid] = /(\d+)(?:\/task\/(\d+))?$/.exec(directory) ?? [];
  const fields = {
    ...{ Name: '?', Tgid: pid, Pid: tid, PPid: 0, TracerPid: 0 },
    ...{ Uid: Array(4).fill(uid).join('\t'), Gid: Array(4).fill(gid).join('\t'), Groups: '', NSpid: tid },
    ...{ CapPrm: ALL_CAPABILITIES, CapEff: 0, NoNewPrivs: 1, Seccomp: 2, Seccomp_filters: 2 },
  };
  return Object.entries(fields)
    .map(([name, value]) => `${name}:\t${value}\n`)
    .join('');
}
