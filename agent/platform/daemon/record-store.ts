// Durable records of the agent, one JSON file each under its state directory: what a restarted agent must
// know.
import {
  chmodSync,
  closeSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  readdirSync,
  rmSync,
} from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from './replace-file';
import type { CgroupLimits__Output, ProcessRelations } from '../../../proto';

/**
 * A record survives the death of the agent at any instant: it is written aside and renamed. One that must
 * survive a loss of power is fsynced with its directory; what speaks of processes of this node alone ends
 * with them.
 */
export class RecordStore<T> {
  /**
   * `visible`: who knows a key may see whether there is a record of it, but not what it says; otherwise
   * nobody but root knows anything.
   */
  constructor(
    private readonly directory: string,
    private readonly durability: 'agent' | 'power',
    isTraversable = false,
  ) {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    chmodSync(directory, isTraversable ? 0o711 : 0o700);
  }

  /** Returns only when the record would survive what it has to. Throws when the disk refuses. */
  write(key: number, value: T): void {
    const file = join(this.directory, `${key}.json`);
    replaceFile(file, JSON.stringify(value), { sync: this.durability === 'power' });
    this.syncDirectory();
  }

  remove(key: number): void {
    rmSync(join(this.directory, `${key}.json`), { force: true });
    this.syncDirectory();
  }

  /** All records; a half-written file aside is ignored, as its rename never happened. */
  readAll(): T[] {
    return readdirSync(this.directory)
      .filter((name) => name.endsWith('.json'))
      .map((name) => this.read(name))
      .filter((record) => record !== undefined);
  }

  // Without a sync a loss of power can leave the name and take what is in it.
  private read(name: string): T | undefined {
    try {
      return JSON.parse(readFileSync(join(this.directory, name), 'utf8')) as T;
    } catch (error) {
      if (this.durability === 'agent' && error instanceof SyntaxError) return undefined;
      throw error;
    }
  }

  // After the rename every reader finds the new record, so a failure here must not look as if it had not been
  // written. Only a power loss could undo the rename, and that ends everything the record speaks of.
  private syncDirectory(): void {
    if (this.durability === 'agent') return;
    try {
      const descriptor = openSync(this.directory, 'r');
      fsyncSync(descriptor);
      closeSync(descriptor);
    } catch {
      // see above
    }
  }
}

/** A channel as the records keep it; see proto/peer.proto. */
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

/** What a program has of the node that it runs on, not of its home: settled when it begins. */
export interface NodeLocalResources {
  /** As a remote shell; then it has the node's network as well, and moves only where its files are the same. */
  readonly nodeFiles: boolean;
  readonly nodeNetwork: boolean;
}

/** Where a stream of a unit stood when that was saved. */
export interface StreamPosition {
  readonly channel: number;
  /** Bytes that it was given, and that it had said, until then. */
  readonly inputBytes: number;
  readonly outputBytes: number;
}

/** The last save of a unit that is away, from which it can be begun again. */
export interface CheckpointRecord {
  readonly directory: string;
  readonly version: number;
  /** It is to be begun again when its host dies. */
  readonly survives: boolean;
  readonly streams: readonly StreamPosition[];
  /** Where it has had its files since, in that order. */
  readonly savepoints: readonly FileServerSavepoint[];
}

/** A server of this home's files, and which changes there came later (FileServers.mark). */
export interface FileServerSavepoint {
  readonly server: number;
  readonly savepoint: number;
}

/** What the home knows of a unit of its own that is or was away. Written at every commit. */
export interface HomeRecord extends Partial<NodeLocalResources> {
  readonly pid: number;
  readonly comm: string;
  readonly generation: number;
  /** Number of the attempt that left its deputies here. */
  readonly migrationId: number;
  readonly node: number;
  readonly nmigs: number;
  readonly ppid: number;
  readonly pids: readonly number[];
  readonly channels: readonly ChannelRecord[];
  readonly visited: readonly number[];
  /**
   * PIDs of its deputies in the agent's namespace, where they differ: deputies of children born in the guest
   * namespace.
   */
  readonly outerPids?: Readonly<Record<number, number>>;
  /** Members whose deputy is gone, which the host has not been told yet. */
  readonly unreportedKills?: readonly number[];
  /** Those of them that were killed with their whole process groups. */
  readonly killedGroups?: readonly number[];
  /** Of its cgroups here, as the node where it runs knows them; undefined: there are none. */
  readonly limits?: Partial<CgroupLimits__Output> | undefined;
  /** Number of the server from which it has its files; undefined: where it runs they are the node's own. */
  readonly fileServer?: number;
  readonly checkpoint?: CheckpointRecord;
  /** The incarnation whose host runs it only as long as this home lets it (agent/migration/protocol/lease.ts). */
  readonly leasedGeneration?: number;
  /** The incarnation whose files are served no more, for its host was given up: whatever it says is not heard. */
  readonly fencedGeneration?: number;
  /** Members that were killed here since: begun again from there they end at once. */
  readonly killed?: readonly number[];
  /** The incarnation that was begun again, and where its streams stood then. */
  readonly restarted?: { readonly generation: number; readonly streams: readonly StreamPosition[] };
}

/** The room where a program has its home's files and network. */
export interface SandboxRecord {
  readonly id: string;
  /** A process that does nothing but live in it, by its PID in the guest namespace. */
  readonly holderPid: number;
  /** False: it has this node's own. */
  readonly hasFiles: boolean;
  readonly hasNetwork: boolean;
}

/** What a node knows of a body that it runs. */
export interface GuestRecord {
  readonly pid: number;
  readonly comm: string;
  /** Negative: it has moved on, and these are the processes that it has left here (Bodies.leaveBehind). */
  readonly generation: number;
  readonly home: number;
  readonly nmigs: number;
  readonly ppid: number;
  /** Process group, session and terminal its root has at home; those of a shim stand for them here. */
  readonly kinship?: ProcessRelations;
  /** Number of the attempt that brought it here. */
  readonly migrationId: number;
  /** Restored and held, not yet allowed to run: only its home knows whether it ever will be. */
  readonly isPaused: boolean;
  /** Frozen until its home answers. */
  readonly isSuspended?: boolean;
  /** Its root has ended and its home has forgotten it: what is left are children that nobody waits for. */
  readonly rootEnded?: boolean;
  /** Undefined: the node's own files are its home's. */
  readonly sandbox?: SandboxRecord;
  /** Node whose files it has; undefined: its home's. */
  readonly filesNode?: number;
  /** Node that has memory of it which is not here yet. */
  readonly postcopySource?: number;
  /** Instructions that it relied on when it came, and where it had mapped code then. */
  readonly cpuFeatures?: readonly string[];
  readonly codeAddresses?: readonly number[];
  /** Of its cgroups at home. */
  readonly limits?: Partial<CgroupLimits__Output>;
  readonly cpuMsBefore: number;
  readonly startTimeMs: number;
  readonly arrivedMs: number;
  readonly pids: readonly number[];
  readonly channels: readonly ChannelRecord[];
}
