// Starts CRIU dump workers ahead of time on the source node of a migration. A worker is started during the
// preflight check, so that CRIU's startup does not add to the time for which the process tree is frozen.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Owner } from '../../../proto';
import type { Config } from '../config/config';
import { formatOwner } from './unprivileged-images';
import { CriuWorker, type SandboxDumpOptions } from './worker';
import type { Failpoints } from '../daemon/failpoints';
import type { GuestNamespace } from '../linux/guest-namespace';
import { toOwner, treeUser } from '../linux/proc/credentials';
import { listPids, readStatusText } from '../linux/proc/proc';
import { readRootHelperArguments } from '../linux/proc/process-ref';
import type { NodeProcess } from '../linux/process-table';
import { ANSWERS_FILE } from './image-prctl';
import { renderSkipFile, type LazyProcess } from './lazy-pages';

// An unused worker is stopped after this time. The migration may have been refused elsewhere, or the
// coordinating home node may have failed.
const IDLE_TIMEOUT_MS = 10_000;

/** The parts of the agent that are needed to start CRIU on this node. */
export interface CriuContext {
  readonly config: Config;
  readonly failpoints: Failpoints;
  readonly guestNamespace: GuestNamespace;
  readonly nativeDirectory: string;
}

interface WarmWorker {
  readonly worker: CriuWorker;
  readonly isGuest: boolean;
  readonly timer: NodeJS.Timeout;
}

/** The prestarted CRIU workers, indexed by the PID of the root process of the tree to dump. */
export class WarmWorkers {
  private readonly warm = new Map<number, WarmWorker>();

  /**
   * `sandboxOf` returns the dump options for a guest (a process that migrated here) that sees its home node's
   * files through a sandbox. The callback returns undefined for a guest that uses this node's files.
   * `outsiderOf` returns the worker's option `outsider`.
   */
  constructor(
    private readonly context: CriuContext,
    private readonly sandboxOf: (root: NodeProcess) => SandboxDumpOptions | undefined,
    private readonly outsiderOf: (root: NodeProcess) => string | undefined,
  ) {}

  /**
   * Starts a worker for a tree that will probably be dumped soon. `root` is the entry that the caller has
   * checked. A new lookup by PID could miss the guest, and so choose a CRIU without a sandbox.
   *
   * @param owner the verified owner, if the caller knows one; by default, the root's current user
   */
  prewarm(root: NodeProcess, owner?: Owner): void {
    const [pid, isGuest] = [root.pid, root.kind === 'guest'];
    this.drop(pid);
    const status = readStatusText(root.outerPid);
    if (status === undefined || this.context.failpoints.isOverridden('criu-dump')) return;
    const timer = setTimeout(() => this.drop(pid), IDLE_TIMEOUT_MS);
    this.warm.set(pid, {
      worker: this.start(root, owner ?? toOwner(treeUser([status]).user), this.sandboxOf(root)),
      isGuest,
      timer,
    });
  }

  /**
   * Returns the prestarted worker for the tree, or a new worker if none is usable. The caller owns the worker
   * from now on.
   *
   * @param owner the credentials of the frozen tree
   * @param freezer the cgroup of the frozen tree, which differs from the guest's for a tree that a guest has forked
   */
  take(root: NodeProcess, owner: Owner, freezer: string): CriuWorker {
    const [pid, isGuest] = [root.pid, root.kind === 'guest'];
    const warm = this.warm.get(pid);
    const isReusable =
      warm?.isGuest === isGuest &&
      warm.worker.isUsable &&
      formatOwner(warm.worker.owner) === formatOwner(owner) &&
      (warm.worker.sandbox?.freezer ?? freezer) === freezer &&
      warm.worker.outsider === this.outsiderOf(root) &&
      !this.context.failpoints.isOverridden('criu-dump');
    if (warm === undefined || !isReusable) {
      this.drop(pid);
      const sandbox = this.sandboxOf(root);
      return this.start(root, owner, sandbox && { ...sandbox, freezer });
    }
    clearTimeout(warm.timer);
    this.warm.delete(pid);
    return warm.worker;
  }

  /** Stops the prestarted worker of a tree that will not be dumped after all. */
  drop(pid: number): void {
    const warm = this.warm.get(pid);
    if (warm === undefined) return;
    clearTimeout(warm.timer);
    this.warm.delete(pid);
    warm.worker.stop();
  }

  /**
   * Runs `dump` while the `lazy` memory ranges are hidden from CRIU. krg-pages transfers those ranges
   * instead.
   */
  async withSkippedRanges<T>(pid: number, lazy: readonly LazyProcess[], dump: () => Promise<T>): Promise<T> {
    const file = skipFileOf(this.context.config.paths.run, pid);
    try {
      if (lazy.length > 0) writeFileSync(file, renderSkipFile(lazy));
      return await dump();
    } finally {
      rmSync(file, { force: true });
    }
  }

  /**
   * Returns the path of the skip file, which lists the memory ranges that krg-skip.so hides from the dump of
   * the tree. Creates the file's directory, for callers that write the file themselves.
   */
  skipFilePath(pid: number): string {
    const file = skipFileOf(this.context.config.paths.run, pid);
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    return file;
  }

  private start(root: NodeProcess, owner: Owner, sandbox: SandboxDumpOptions | undefined): CriuWorker {
    const [pid, isGuest] = [root.pid, root.kind === 'guest'];
    const { nativeDirectory, failpoints, config } = this.context;
    const file = this.skipFilePath(pid);
    removeSkipFiles(file); // left over if an agent was killed during a dump
    return new CriuWorker({
      owner,
      sandbox,
      nativeDirectory,
      commandPrefix: isGuest ? this.context.guestNamespace.commandPrefix : [],
      command: failpoints.command('criu-dump', config.criu.command),
      environment: [skipVariable(file), `KRG_ANSWERS=${ANSWERS_FILE}`],
      outsider: this.outsiderOf(root),
      timeNamespacePid: pid,
    });
  }
}

// Also removes the copies of smaps that are stored next to the skip file (native/migration/preload/smaps.c).
function removeSkipFiles(file: string): void {
  const name = basename(file);
  for (const other of readdirSync(dirname(file)))
    if (other === name || other.startsWith(`${name}.`)) rmSync(join(dirname(file), other), { force: true });
}

/**
 * Returns those of the trees `pids` for which a CRIU dump worker exists. A previous agent may have started the
 * worker. Reads every process of the node, so ask about all trees at once.
 */
export function findTreesBeingDumped(runDirectory: string, pids: readonly number[]): ReadonlySet<number> {
  const found = new Set(pids.length === 0 ? [] : listPids().flatMap(readRootHelperArguments));
  return new Set(pids.filter((pid) => found.has(skipVariable(skipFileOf(runDirectory, pid)))));
}

/**
 * Returns the path of a tree's skip file. The path depends only on the PID, because the worker receives the path
 * before the file's contents are known.
 */
export function skipFileOf(runDirectory: string, pid: number): string {
  return join(runDirectory, 'images', `${pid}.skip`);
}

function skipVariable(file: string): string {
  return `KRG_SKIP=${file}`;
}
