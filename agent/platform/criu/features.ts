// Detects at agent startup whether this node's kernel and CRIU can track dirty pages. Pre-copy, the transfer
// of memory while a process still runs, needs such tracking. A feature counts as unsupported until its check
// has finished.
import { setTimeout as pause } from 'node:timers/promises';
import { execFile } from '../linux/child-process';
import { featureArguments } from './criu';
import type { Journal } from '../daemon/log';

/**
 * The first CRIU run after a boot probes the whole kernel and can be slow. If CRIU's check times out, the
 * check is retried after `retryMs`.
 */
const TIMING = { timeoutMs: 20_000, retryMs: 60_000 };

/** CRIU's name for soft-dirty page tracking. Pre-copy needs either this feature or `WRITE_TRACKING`. */
export const DIRTY_TRACKING = 'mem_dirty_track';
/** Dirty page tracking by krg-precopy, which uses userfaultfd write protection. */
export const WRITE_TRACKING = 'write protection by userfaultfd';

/** The results of the feature checks. Call `probe` once at startup. */
export class CriuFeatures {
  private readonly supported = new Set<string>();
  private resolveProbed: () => void = () => undefined;
  /**
   * Resolves when CRIU has probed the kernel and cached the results. Later CRIU runs depend on that cache,
   * because CRIU cannot probe the kernel with a user's credentials inside a sandbox (the namespaces of a
   * migrated process).
   */
  readonly probed = new Promise<void>((resolve) => (this.resolveProbed = resolve));

  constructor(
    private readonly command: readonly string[],
    private readonly journal: Pick<Journal, 'add'>,
    private readonly precopyCheckCommand: readonly string[],
    private readonly timing: typeof TIMING = TIMING,
  ) {}

  has(feature: string): boolean {
    return this.supported.has(feature);
  }

  /** Whether CRIU's pre-dump can copy a tree. A pre-dump runs as root, and so must not touch a user's tree. */
  canPreDump(isRootsTree: boolean): boolean {
    return isRootsTree && this.has(DIRTY_TRACKING);
  }

  /** Whether either kind of dirty page tracking is available for a tree. */
  canPrecopy(isRootsTree: boolean): boolean {
    return this.canPreDump(isRootsTree) || this.has(WRITE_TRACKING);
  }

  /** Runs the checks, and records in the agent's journal whether pre-copy is available. */
  async probe(): Promise<void> {
    let isTracking = await this.checkFeature(DIRTY_TRACKING);
    while (isTracking === undefined) {
      await pause(this.timing.retryMs, undefined, { ref: false });
      isTracking = await this.checkFeature(DIRTY_TRACKING);
    }
    this.resolveProbed();
    if (isTracking) this.supported.add(DIRTY_TRACKING);
    if (await this.runCheck(this.precopyCheckCommand)) this.supported.add(WRITE_TRACKING);
    this.journal.add(
      'note',
      this.canPrecopy(true)
        ? `pre-copy is available${this.canPrecopy(false) ? '' : " only for root's processes"}`
        : 'pre-copy is unavailable: the kernel has no dirty page tracking',
    );
  }

  private checkFeature(feature: string): Promise<boolean | undefined> {
    return this.runCheck([...this.command, ...featureArguments(feature)]);
  }

  // Resolves with true for exit status 0, with undefined for a timeout on a busy machine, and with false for
  // any other outcome.
  private runCheck([program = '', ...args]: readonly string[]): Promise<boolean | undefined> {
    return execFile(program, args, { timeout: this.timing.timeoutMs }).then(
      () => true,
      (error: unknown) => ((error as { killed?: boolean }).killed === true ? undefined : false),
    );
  }
}
