// The manifest of a checkpoint, in the current format and in those of other versions of krg. A manifest of format 2
// is migrated in memory, so that the checkpoint can restart. Any other manifest yields only what a listing and a
// removal need. The stored files never change. No I/O.
import type { OwnerFields, ThreadScheduling__Output } from '../../proto';
import { withRecordChanges } from '../../proto/capability-cgroup';
import type { RootOpenedFile } from '../platform/criu/image-root-opened';
import type { ClocksUs } from '../platform/linux/proc/clocks';
import type { ChannelPlan } from '../platform/native/channel';

/** The description of a checkpoint, stored as checkpoint.json next to CRIU's images. */
export interface Manifest extends OwnerFields {
  readonly format: number;
  readonly pid: number;
  readonly version: number;
  readonly comm: string;
  readonly command: string;
  readonly timeMs: number;
  readonly node: string;
  readonly uid: number;
  /** The name of `uid` on the node that stored the checkpoint. */
  readonly userName: string;
  /** The names of the user's groups on that node, by GID. Absent in older checkpoints. */
  readonly groupNames?: Readonly<Record<number, string>>;
  /** The hard resource limits, and the scheduling attributes that root restores, as in `TreeDescription`. */
  readonly hardLimits: readonly number[];
  readonly scheduling: readonly ThreadScheduling__Output[];
  /** True if one of the processes was the session leader of its terminal. */
  readonly ledTerminal: boolean;
  /** The clock values that the processes saw at the checkpoint. */
  readonly clocks: ClocksUs;
  readonly criuVersion: string;
  /** The PIDs of all processes, starting with the root of the tree. */
  readonly members: readonly number[];
  /** The name of the capability cgroup in which all processes restart (`nameForRestart`), or empty. */
  readonly capabilities: string;
  /** The open files that the user has no permission to open, so that root must open them. */
  readonly rootOpened?: readonly RootOpenedFile[];
  /**
   * The token of the transfer, if the checkpoint was received from a remote node. The next checkpoint request
   * names this token, so that the remote node can tell whether this checkpoint can be an incremental base.
   */
  readonly transferToken?: string;
  /** Only from krg 0.1: the untrusted node on which the tree had run. See tainted-checkpoints.ts. */
  readonly taintedBy?: string;
  /** The TCP connections, which the program finds reset after a restart. */
  readonly lost?: readonly { readonly pid: number; readonly fd: number }[];
  /** The pipes, sockets, terminals and files that connected the tree to the outside. */
  readonly channels: readonly Pick<ChannelPlan, 'id' | 'kind' | 'direction' | 'fd' | 'restoreKey'>[];
}

/** The fields by which a checkpoint of any format is listed. A null `user` means that only root may see it. */
export interface ManifestSummary extends Pick<
  Manifest,
  'pid' | 'version' | 'command' | 'timeMs' | 'node' | 'uid'
> {
  readonly user: { readonly uid: number } | null;
}

/** A manifest of format 2. A null `user` means root. */
export interface Format2Manifest extends Omit<Manifest, 'isRoot' | 'hardLimits' | 'scheduling'> {
  /** The open files that only root can open. */
  readonly entrusted?: readonly { readonly path: string }[];
}

/**
 * Converts a manifest of format 2. The result keeps `format: 2`, and grants nothing that a restart's caller lacks.
 *
 * The writer of format 2 stored the manifest among files that a user's CRIU had created, and read priorities and
 * access modes from the images. Root therefore restores no raised priority and no root-opened file, and the
 * hard limits, which format 2 lacks, are those of the process that asks for the restart.
 */
export function migrateFormat2({ entrusted: _entrusted, ...old }: Format2Manifest): Manifest {
  const { capabilities, pid, user } = old;
  return {
    ...old,
    isRoot: user === null,
    hardLimits: [],
    scheduling: [],
    rootOpened: [],
    // A record without a user would count for every user.
    capabilities:
      capabilities === '' ? '' : withRecordChanges(capabilities, pid, { ownerUid: user?.uid ?? 0 }),
  };
}

/** Extracts a summary from a manifest of unknown shape. The PID and the version come from the directory's path. */
export function summarizeManifest(stored: unknown, pid: number, version: number): ManifestSummary {
  const { command, timeMs, node, uid, user } = Object(stored) as Record<string, unknown>;
  const ownerUid = numberOf((Object(user) as Record<string, unknown>)['uid']);
  return {
    pid,
    version,
    command: textOf(command),
    timeMs: numberOf(timeMs),
    node: textOf(node),
    uid: numberOf(uid),
    user: ownerUid > 0 ? { uid: ownerUid } : null,
  };
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');
const numberOf = (value: unknown): number => (typeof value === 'number' ? value : 0);
