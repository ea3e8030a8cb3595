// Names a user's process for an action by root. At any moment, even while the process is frozen, the user can
// kill the process and let another process take the PID, or have the process execute a setuid program. A
// reference therefore includes the start time and the user, and root verifies both after each acquisition.
// native/base/process/process-handle.h is the counterpart for the helpers.
import { listFds, readLockedFile, readProcLinks } from './exec-locked-entries';
import { closeSync, lstatSync, openSync } from 'node:fs';
import { ownerUid, type Owner } from '../../../../proto';
import { treeUser } from './credentials';
import { attempt, isNonDumpable, PF_EXITING, readStat, readStatus, readStatusText } from './proc';
import { O_PATH } from '../open-flags';

/** The bit of `ProcStat.flags` that marks a thread with a fatal signal, even during the core dump. */
const PF_SIGNALED = 0x00000400;

/** A process, as opposed to a later holder of its PID. `outerPid` is the PID in the agent's namespace. */
export interface StartedProcess {
  readonly outerPid: number;
  readonly startTicks: number;
}

/** A process that must still have only the credentials of `uid`. A process of root's may have any. */
export interface ProcessRef extends StartedProcess {
  readonly uid: number;
}

/** An entry of the process table, as far as a reference needs the entry. */
export interface ListedProcess {
  readonly outerPid: number;
  readonly stat: { readonly startTicks: number };
}

/** A reference that matches no process. */
export const NO_PROCESS: ProcessRef = { outerPid: 0, startTicks: -1, uid: 0 };

/** Returns the reference to a process of a tree that belongs to `owner`. */
export function processRef({ outerPid, stat }: ListedProcess, owner: Owner): ProcessRef {
  return { outerPid, startTicks: stat.startTicks, uid: ownerUid(owner) };
}

/** Returns a reference that matches the process whichever credentials the process has. */
export function anyUserRef({ outerPid, stat }: ListedProcess): ProcessRef {
  return { outerPid, startTicks: stat.startTicks, uid: 0 };
}

/** Returns the references to a tree's processes by cluster-wide PID. */
export function processRefs(
  processes: readonly (ListedProcess & { readonly pid: number })[],
  owner: Owner,
): Map<number, ProcessRef> {
  return new Map(processes.map((process) => [process.pid, processRef(process, owner)]));
}

/** Reads the start times of the current holders of the PIDs, and omits the processes that have exited. */
export function identifyProcesses(outerPids: readonly number[]): StartedProcess[] {
  return outerPids.flatMap((outerPid) => {
    const stat = readStat(outerPid);
    return stat === undefined ? [] : [{ outerPid, startTicks: stat.startTicks }];
  });
}

/** Returns the inode number of /proc/PID, or undefined if no process has the PID. */
export function readProcInode(outerPid: number): number | undefined {
  return attempt(() => lstatSync(`/proc/${outerPid}`).ino);
}

/**
 * Keeps the inode number of /proc/PID stable until the returned function is called. Otherwise the kernel may
 * evict the inode, and give the same process another number. Throws only if no descriptor is free.
 */
export function pinProcInode(outerPid: number): () => void {
  const directory = attempt(() => openSync(`/proc/${outerPid}`, O_PATH));
  return () => directory === undefined || closeSync(directory);
}

/** Returns the start time of the process whose /proc/PID has the given inode, or undefined if it has exited. */
export function readStartTicksOf(outerPid: number, procInode: number): number | undefined {
  const startTicks = readStat(outerPid)?.startTicks;
  return readProcInode(outerPid) === procInode ? startTicks : undefined;
}

/** Whether one of a process's first 4096 descriptors is the socket with this inode number. */
export function holdsSocket(outerPid: number, inode: number): boolean {
  const names = listFds(outerPid).map((fd) => `fd/${fd}`);
  return readProcLinks(outerPid, names).includes(`socket:[${inode}]`);
}

/** Returns whether a process has exited, or is exiting. */
export function isDying({ outerPid, startTicks }: StartedProcess): boolean {
  const stat = readStat(outerPid);
  return stat?.startTicks !== startTicks || (stat.flags & (PF_EXITING | PF_SIGNALED)) !== 0;
}

/** Kills a process, unless the process has exited. Use this instead of `process.kill` for an earlier listing. */
export function killProcess(target: StartedProcess, signal: NodeJS.Signals = 'SIGKILL'): void {
  if (hasPid(target)) attempt(() => process.kill(target.outerPid, signal));
}

/** Returns the suffix of a helper's argument that makes the helper verify the process. */
export function refSuffix({ startTicks, uid }: ProcessRef): string {
  return `@${startTicks}/${uid}`;
}

/** Whether the process still has its PID. */
export function hasPid({ outerPid, startTicks }: StartedProcess): boolean {
  return readStat(outerPid)?.startTicks === startTicks;
}

/**
 * Whether the process still has its PID and only its user's privileges. Call after reading from /proc/PID, and
 * discard the data if the result is false.
 */
export function isUnchanged(ref: ProcessRef): boolean {
  const { outerPid, uid } = ref;
  if (uid === 0) return hasPid(ref);
  const { user, reason } = treeUser([readStatusText(outerPid) ?? '']);
  return (
    reason === undefined &&
    user !== 'root' &&
    user.uid === uid &&
    (!isNonDumpable(outerPid, uid) || wasStartedByUser(outerPid, uid)) &&
    hasPid(ref)
  );
}

/**
 * Whether the user executed the process's current program, and gained no privileges by that. The auxiliary
 * vector records the state at the time of execve(2), even if the program has dropped its privileges since.
 * AT_SECURE is set for setuid, setgid and file capabilities. Any process can replace its own vector with
 * prctl(2), so the real UID must match too.
 */
export function wasStartedByUser(outerPid: number, uid: number): boolean {
  const vector = readAuxiliaryVector(outerPid);
  return vector.get(AT.euid) === uid && vector.get(AT.secure) === 0 && readStatus(outerPid)?.uid === uid;
}

/**
 * Whether root has started the process with `argument` in the first 64 KiB of its command line. Recognizes a
 * helper of an earlier agent, and does not wait for a process that holds its mmap lock.
 */
export function isRootHelperWith(outerPid: number, argument: string): boolean {
  return readRootHelperArguments(outerPid).includes(argument);
}

/** Returns the arguments that `isRootHelperWith` searches. The result is empty unless root has started the process. */
export function readRootHelperArguments(outerPid: number): string[] {
  // The first check spares most processes the slower reads.
  if (readStatus(outerPid)?.uid !== 0 || !wasStartedByUser(outerPid, 0)) return [];
  return Buffer.from(readLockedFile(outerPid, 'cmdline') ?? '', 'latin1')
    .toString()
    .split('\0')
    .slice(1, -1);
}

/** Whether a user other than root executed the process's current program, as with sudo. */
export function wasExecutedByNonRoot(outerPid: number): boolean {
  return (readAuxiliaryVector(outerPid).get(AT.uid) ?? 0) !== 0;
}

const AT = { uid: 11, euid: 12, secure: 23 };

// Returns the low 32 bits of each value, by type. Empty for a process that has exited.
function readAuxiliaryVector(outerPid: number): Map<number, number> {
  const vector = Buffer.from(readLockedFile(outerPid, 'auxv') ?? '', 'latin1');
  // In a 32-bit process, these bytes hold the first value instead of the upper half of the first type.
  const wordBytes = vector.length >= 8 && vector.readUInt32LE(4) !== 0 ? 4 : 8;
  const values = new Map<number, number>();
  for (let at = 0; at + 2 * wordBytes <= vector.length; at += 2 * wordBytes)
    values.set(vector.readUInt32LE(at), vector.readUInt32LE(at + wordBytes));
  return values;
}
