// Persistent records from which a restarted agent recovers its state. Each record is one JSON file.
//
// This file also defines the record types for migrated process trees. A tree's "home" is the node where the
// tree started. A tree that runs on a remote node is a "guest" there, and each of its original processes is
// replaced at home by a "deputy", a small relay with the same PID. A "shim" is the guest's parent on the
// remote node. See docs/design/migration-protocol.md.
import { chmodSync, existsSync, mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile, syncDirectory } from './replace-file';
import type { Owner, CgroupLimits__Output, ProcessRelations, TreeUsage__Output } from '../../../proto';
import type { NodeSets } from '../../../proto/node-sets';

/**
 * A directory of records with numeric keys. Each write goes to a temporary file that is then renamed, so a
 * crash of the agent never leaves a partial record.
 *
 * With durability 'power', the file and the directory are also fsynced, and the record survives a power loss.
 * Durability 'agent' suffices for records about this node's processes, which a power loss ends anyway.
 */
export class RecordStore<T> {
  /**
   * If `isTraversable` is true, any user who knows a key can check whether its record exists, but cannot read
   * the record. Otherwise only the agent's user can access the directory.
   */
  constructor(
    private readonly directory: string,
    private readonly durability: 'agent' | 'power',
    isTraversable = false,
  ) {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    chmodSync(directory, isTraversable ? 0o711 : 0o700);
  }

  /** Returns only after the record has the store's durability. Throws if the write fails. */
  write(key: number, value: T): void {
    const file = join(this.directory, `${key}.json`);
    replaceFile(file, JSON.stringify(value), { sync: this.durability === 'power' });
    this.syncDirectory();
  }

  remove(key: number): void {
    const file = join(this.directory, `${key}.json`);
    rmSync(file, { force: true });
    this.syncDirectory();
  }

  /** Reads all records. Ignores the temporary file of an interrupted write. */
  readAll(): T[] {
    return [...this.each()];
  }

  /** Yields the records one at a time, for a caller that keeps only a part of each. */
  *each(): Generator<T> {
    for (const name of readdirSync(this.directory)) {
      const record = name.endsWith('.json') ? this.read(name) : undefined;
      if (record !== undefined) yield record;
    }
  }

  /** Reads one record, or returns undefined if the key has none. */
  get(key: number): T | undefined {
    const name = `${key}.json`;
    return existsSync(join(this.directory, name)) ? this.read(name) : undefined;
  }

  // Without fsync, a power loss can leave a file that exists but has lost its contents. Such a record is
  // skipped.
  private read(name: string): T | undefined {
    try {
      return JSON.parse(readFileSync(join(this.directory, name), 'utf8')) as T;
    } catch (error) {
      if (this.durability === 'agent' && error instanceof SyntaxError) return undefined;
      throw error;
    }
  }

  // Ignores errors. After the rename, every reader sees the new record, so a failure here must not suggest
  // that the write failed. Only a power loss could undo the rename, and a power loss also ends the processes
  // that the record describes.
  private syncDirectory(): void {
    if (this.durability === 'agent') return;
    try {
      syncDirectory(this.directory);
    } catch {
      // The rename has already taken effect, so the write must not be reported as failed.
    }
  }
}

/**
 * The stored form of a channel: a pipe, socket, terminal or file that the deputy and the shim relay.
 * proto/peer.proto describes the fields.
 */
export interface ChannelRecord {
  readonly id: number;
  readonly kind: string;
  readonly direction: string;
  readonly fd: number;
  readonly pid: number;
  readonly key: string;
  readonly path: string;
  readonly shared: boolean;
}

/**
 * Whether a program uses the resources of the node where it runs instead of those of its home node. The
 * choice is fixed at launch.
 */
export interface NodeLocalResources {
  /**
   * The program sees the remote node's files, as under a remote shell. This implies that node's network too,
   * and the program can migrate only to nodes with the same files.
   */
  readonly nodeFiles: boolean;
  readonly nodeNetwork: boolean;
}

/** The position of one of a tree's streams at the time of a checkpoint. */
export interface StreamPosition {
  readonly channel: number;
  /** The bytes that the tree had received and written until the checkpoint. */
  readonly inputBytes: number;
  readonly outputBytes: number;
}

/** The latest checkpoint of a remote tree, from which the tree can be restarted. */
export interface CheckpointRecord {
  readonly directory: string;
  /** 0 for the images with which a job left its home node (departure-images.ts). */
  readonly version: number;
  /** Whether the tree is restarted automatically if the remote node fails. */
  readonly survives: boolean;
  readonly streams: readonly StreamPosition[];
  /** The savepoints of the file servers that the tree has used since the checkpoint, in order of use. */
  readonly savepoints: readonly FileServerSavepoint[];
  /** True if no usable undo log has all later file changes, as after the tree has run at home. */
  readonly hasUnloggedChanges?: boolean;
}

/** Returns whether a lost tree can restart from its checkpoint on any node, and keep its parent. */
export function allowsFailover(checkpoint: CheckpointRecord | undefined): checkpoint is CheckpointRecord {
  return checkpoint?.survives === true && checkpoint.hasUnloggedChanges !== true;
}

/** Returns a phrase that names the checkpoint, for the journal. */
export function describeCheckpoint({ version }: CheckpointRecord): string {
  return version === 0 ? 'the state in which it left its home node' : `checkpoint version ${version}`;
}

/**
 * A position in the undo log of one of the home node's file servers (krg-homefs). A restart rolls back the
 * file changes after this position.
 */
export interface FileServerSavepoint {
  readonly server: number;
  readonly savepoint: number;
}

/** A tree that runs nowhere, because the tree is suspended to the home node's disk. */
export interface SuspensionRecord {
  readonly directory: string;
  readonly diskBytes: number;
  /** The resident memory at the dump. */
  readonly rssBytes: number;
  /** When the tree's root started, in milliseconds since the epoch. */
  readonly startTimeMs: number;
  /** The home node's uptime at the suspension. */
  readonly sinceUptimeMs: number;
  /** The nodes on which the tree's user allows the tree to run. */
  readonly nodes: NodeSets;
  /** By PID, the mask of the signals that must wait for the program, with signal 1 as the lowest bit. */
  readonly handledSignals: Readonly<Record<number, number>>;
}

/** The attributes that one process can change in another. The scheduling attributes are the main thread's. */
export interface ProcessAttributes {
  readonly nice: number;
  /** This field and the next are those of sched_setscheduler(2). */
  readonly policy: number;
  readonly priority: number;
  readonly oomScoreAdj: number;
  /** In the order of the RLIMIT_* numbers. -1 means unlimited. */
  readonly limits: readonly (readonly [soft: number, hard: number])[];
}

export type AttributesByPid = Readonly<Record<number, ProcessAttributes>>;

/**
 * The home node's record of a tree that runs or ran remotely. Writing this record is the commit of a
 * migration.
 */
export interface HomeRecord extends Partial<NodeLocalResources> {
  readonly pid: number;
  readonly comm: string;
  readonly generation: number;
  /** The ID of the migration attempt that created the tree's deputies. */
  readonly migrationId: number;
  readonly node: number;
  readonly nmigs: number;
  readonly ppid: number;
  readonly pids: readonly number[];
  readonly channels: readonly ChannelRecord[];
  /** The home node, followed by the target of each commit. */
  readonly visited: readonly number[];
  /**
   * The credentials and hard resource limits with which the tree last migrated. No restore gets more. If
   * `owner` is missing, the tree cannot be restored.
   */
  readonly owner?: Owner;
  readonly hardLimits?: readonly number[];
  /**
   * The PIDs of deputies in the agent's PID namespace, where those differ from the cluster PIDs. This applies
   * to processes that were forked inside the guest PID namespace.
   */
  readonly outerPids?: Readonly<Record<number, number>>;
  /** The start time of each deputy by cluster PID, which tells a deputy from a later holder of its PID. */
  readonly startTicks?: Readonly<Record<number, number>>;
  /** The attributes of each deputy when its guest started, or last received a change. See attribute-sync.ts. */
  readonly attributes?: AttributesByPid;
  /** Processes whose deputy has died, and about which the remote node has not been notified yet. */
  readonly unreportedKills?: readonly number[];
  /** Processes whose deputy was killed together with its whole process group. */
  readonly killedGroups?: readonly number[];
  /**
   * The tree's cgroup limits at home, as last reported to the remote node. Undefined if there are no limits.
   */
  readonly limits?: Partial<CgroupLimits__Output> | undefined;
  /**
   * The ID of the file server that serves the tree's files. Undefined if the tree uses the remote node's own
   * files.
   */
  readonly fileServer?: number;
  /** For a nested tree: the node that serves the files of the tree and of its deputies. */
  readonly filesHome?: number | undefined;
  readonly checkpoint?: CheckpointRecord;
  /** Set while this generation exists only as images. `node` is then the home node. */
  readonly suspension?: SuspensionRecord;
  /** Only in a record of krg 0.1: the tree has run on this untrusted node, and so must not move or fail over. */
  readonly taint?: { readonly node: string };
  /**
   * The generation that may run only while the home node renews its lease. See
   * agent/migration/protocol/lease.ts.
   */
  readonly leasedGeneration?: number;
  /**
   * The generation that is fenced off because its remote node was declared dead. The home node no longer
   * serves files to that generation, and ignores its messages.
   */
  readonly fencedGeneration?: number;
  /**
   * Processes that were killed at home since the last checkpoint. After a restart from that checkpoint, these
   * processes are killed immediately.
   */
  readonly killed?: readonly number[];
  /** How often the job was killed where it ran, as by the OOM killer, and the facts of the last kill. */
  readonly kills?: {
    readonly count: number;
    readonly generation: number;
    readonly node: number;
    readonly reason: string;
  };
  /** The generation that was restarted from a checkpoint, and the stream positions of that checkpoint. */
  readonly restarted?: { readonly generation: number; readonly streams: readonly StreamPosition[] };
}

/** A sandbox: the namespaces in which a guest sees the files and network of its home node. */
export interface SandboxRecord {
  readonly id: string;
  /** The ID of the node that serves the files and the network. */
  readonly home: number;
  /** An idle process that keeps the namespaces alive. The PID is in the guest PID namespace. */
  readonly holderPid: number;
  /** Distinguishes the holder from a later process with that PID. Without this value, no process matches. */
  readonly holderStartTicks?: number;
  /** False if the guest uses this node's own files. */
  readonly hasFiles: boolean;
  readonly hasNetwork: boolean;
  /** The local UID of the sandbox's user, if that user is mapped (agent/platform/linux/mapped-users.ts). */
  readonly mappedUid?: number;
  /** True if the home node acts for the sandbox's guests with root's credentials. */
  readonly servesRoot?: boolean;
}

/** A node's record of a guest that it runs. */
export interface GuestRecord {
  readonly pid: number;
  readonly comm: string;
  /**
   * Negative if the tree has migrated onward. The record then describes the processes that stayed here, such
   * as daemons (`Guests.leaveBehind`).
   */
  readonly generation: number;
  readonly home: number;
  readonly nmigs: number;
  readonly ppid: number;
  /**
   * The process group, session and terminal of the root process at home. On this node, those of the shim
   * stand in for them.
   */
  readonly relations?: ProcessRelations;
  /** The ID of the migration attempt that brought the guest here. */
  readonly migrationId: number;
  /**
   * The guest is restored but not yet allowed to run. Only the home node knows whether the migration was
   * committed.
   */
  readonly isPaused: boolean;
  /** The guest is frozen until its home node responds again. */
  readonly isSuspended?: boolean;
  /** The home node has offered a lease, which shows that the tree can restart from a checkpoint. */
  readonly isRestartable?: boolean;
  /** The root's deputy has ended. Only orphaned children, or the deputies of those children, remain. */
  readonly rootEnded?: boolean;
  /** All deputies have ended, so the home node no longer needs the shim and has forgotten the tree. */
  readonly deputiesEnded?: boolean;
  /** The IDs on this node with which the tree was restored or launched. */
  readonly user?: { readonly uid: number; readonly gid: number };
  /** Undefined if the guest uses this node's own files and network. */
  readonly sandbox?: SandboxRecord;
  /** The shim has given every process a seccomp filter (native/guests/common/notify-filter.h). */
  readonly hasShimFilter?: boolean;
  /** The shim's filter reports kill(2). */
  readonly hasKillFilter?: boolean;
  /** The node that serves the guest's files. Undefined for the home node. */
  readonly filesNode?: number;
  /** The node that still holds part of the guest's memory during a post-copy migration. */
  readonly postcopySource?: number;
  /** For a guest that arrived by post-copy, the resident memory that the source announced. */
  readonly announcedBytes?: number;
  /**
   * The CPU features that the guest relied on at arrival. `codeAddresses` lists its code mappings at that
   * time.
   */
  readonly cpuFeatures?: readonly string[];
  readonly codeAddresses?: readonly number[];
  /** The fingerprints of the directories that the guest had open at arrival. */
  readonly openDirectories?: readonly string[];
  /** The limits of the tree's cgroups at home. */
  readonly limits?: Partial<CgroupLimits__Output>;
  readonly cpuMsBefore: number;
  /** The totals of the tree's earlier stays as a guest. */
  readonly usageBefore?: TreeUsage__Output | null;
  readonly startTimeMs: number;
  readonly arrivedMs: number;
  /** The node's count of OOM kills at the guest's arrival. */
  readonly oomKillsBefore?: number;
  readonly pids: readonly number[];
  readonly channels: readonly ChannelRecord[];
}
