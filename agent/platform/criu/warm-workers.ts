// The CRIUs that are started at the source when a move is asked about, so that none has to be started while
// the unit is frozen.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Config } from '../config/config';
import { CriuWorker, type SandboxDumpOptions } from './worker';
import type { Failpoints } from '../daemon/failpoints';
import { createDumpDirectory, removeDumpDirectory } from './unprivileged-images';
import type { GuestNamespace } from '../linux/guest-namespace';
import { listPids, readArgs, readStatus } from '../linux/proc/proc';
import { renderSkipFile, type LazyProcess } from './lazy-pages';

const IDLE_TIMEOUT_MS = 10_000; // whoever asked does not go on: a refusal elsewhere, or its home is gone

/** What it takes to start a CRIU on this machine. */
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

export class WarmWorkers {
  private readonly warm = new Map<number, WarmWorker>();

  /** `insideOf`: where a guest has its files, if not on this node. */
  constructor(
    private readonly context: CriuContext,
    private readonly sandboxOf: (pid: number) => Omit<SandboxDumpOptions, 'place'> | undefined,
  ) {}

  /** The unit will probably be dumped soon. `guest`: it lives in the guest namespace. */
  prewarm(pid: number, isGuest: boolean): void {
    this.drop(pid);
    if (this.context.failpoints.isOverridden('criu-dump')) return;
    const timer = setTimeout(() => this.drop(pid), IDLE_TIMEOUT_MS);
    this.warm.set(pid, { worker: this.start(pid, isGuest), isGuest, timer });
  }

  /** A worker for this unit, which is the caller's from now on. */
  take(pid: number, isGuest: boolean): CriuWorker {
    const warm = this.warm.get(pid);
    const isReusable =
      warm?.isGuest === isGuest && warm.worker.isUsable && !this.context.failpoints.isOverridden('criu-dump');
    if (warm === undefined || !isReusable) {
      this.drop(pid);
      return this.start(pid, isGuest);
    }
    clearTimeout(warm.timer);
    this.warm.delete(pid);
    return warm.worker;
  }

  /** The same with these rights, for a unit with files that root may not look at. */
  takeUnprivileged(pid: number, isGuest: boolean, sandbox: Omit<SandboxDumpOptions, 'place'>): CriuWorker {
    this.drop(pid);
    return this.start(pid, isGuest, sandbox);
  }

  /** The unit is not dumped after all. */
  drop(pid: number): void {
    const warm = this.warm.get(pid);
    if (warm === undefined) return;
    clearTimeout(warm.timer);
    this.warm.delete(pid);
    warm.worker.stop();
    if (warm.worker.sandbox !== undefined) removeDumpDirectory(warm.worker.sandbox.place);
  }

  /** Does what `dump` does while CRIU does not see this memory: krg-pages carries it. */
  async withSkippedRanges<T>(pid: number, lazy: readonly LazyProcess[], dump: () => Promise<T>): Promise<T> {
    const file = skipFileOf(this.context.config.paths.run, pid);
    try {
      if (lazy.length > 0) writeFileSync(file, renderSkipFile(lazy));
      return await dump();
    } finally {
      rmSync(file, { force: true });
    }
  }

  /** The file that says what CRIU does not see of this unit, for whoever writes it. */
  skipFilePath(pid: number): string {
    return skipFileOf(this.context.config.paths.run, pid);
  }

  private start(
    pid: number,
    isGuest: boolean,
    sandbox: Omit<SandboxDumpOptions, 'place'> | undefined = isGuest ? this.sandboxOf(pid) : undefined,
  ): CriuWorker {
    const { nativeDirectory, failpoints, config } = this.context;
    const file = skipFileOf(config.paths.run, pid);
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    removeSkipFiles(file); // of a dump whose agent was killed
    const environment = [`LD_PRELOAD=${join(nativeDirectory, 'krg-skip.so')}`, skipVariable(file)];
    const place = join(config.paths.run, 'images', `${pid}.dump`);
    if (sandbox !== undefined) createDumpDirectory(place, sandbox.user);
    return new CriuWorker({
      sandbox: sandbox && { ...sandbox, place },
      nativeDirectory,
      commandPrefix: isGuest ? this.context.guestNamespace.commandPrefix : [],
      command: failpoints.command('criu-dump', config.criu.command),
      environment,
      timeNamespacePid: pid,
    });
  }
}

// With the copies of smaps beside it (native/preload/smaps.c).
function removeSkipFiles(file: string): void {
  const name = basename(file);
  for (const other of readdirSync(dirname(file)))
    if (other === name || other.startsWith(`${name}.`)) rmSync(join(dirname(file), other), { force: true });
}

/** Whether a CRIU works on this unit, which an earlier agent may have started. `run`: the agent's run directory. */
export function isBeingDumped(runDirectory: string, pid: number): boolean {
  const variable = skipVariable(skipFileOf(runDirectory, pid));
  return listPids().some((worker) => readStatus(worker)?.uid === 0 && readArgs(worker).includes(variable));
}

// The worker is told the name before anybody knows what will stand there.
function skipFileOf(runDirectory: string, pid: number): string {
  return join(runDirectory, 'images', `${pid}.skip`);
}

function skipVariable(file: string): string {
  return `KRG_SKIP=${file}`;
}
