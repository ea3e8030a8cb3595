// What this node's CRIU and kernel can do together, asked of CRIU once when the agent starts. Until it has
// answered, a feature counts as missing.
import { setTimeout as pause } from 'node:timers/promises';
import { execFile } from '../linux/child-process';
import { featureArguments } from './criu';
import type { Journal } from '../daemon/log';

/** The first CRIU after a boot looks the whole kernel over. One that is cut off is started again after a while. */
const TIMING = { timeoutMs: 20_000, retryMs: 60_000 };

/** The kernel tells CRIU which pages a process has written to: one of the two things of which pre-copy needs one. */
export const DIRTY_TRACKING = 'mem_dirty_track';
/** The same for krg-precopy. */
export const WRITE_TRACKING = 'write protection by userfaultfd';

export class CriuFeatures {
  private readonly supported = new Set<string>();
  private resolveProbed: () => void = () => undefined;
  /**
   * Resolves when CRIU has looked the kernel over, and remembers it: in a program's room, with its user's rights, it
   * could not.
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

  /** Memory can be sent ahead of a move. */
  get canPrecopy(): boolean {
    return this.has(DIRTY_TRACKING) || this.has(WRITE_TRACKING);
  }

  /** Asks CRIU and writes into the journal what that means for moves. */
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
      this.canPrecopy
        ? 'pre-copy is available'
        : 'pre-copy is unavailable: the kernel has no dirty page tracking',
    );
  }

  private checkFeature(feature: string): Promise<boolean | undefined> {
    return this.runCheck([...this.command, ...featureArguments(feature)]);
  }

  // Status 0: it can. Undefined: the machine was too busy for an answer. Whatever else happens, it cannot be relied on.
  private runCheck([program = '', ...args]: readonly string[]): Promise<boolean | undefined> {
    return execFile(program, args, { timeout: this.timing.timeoutMs }).then(
      () => true,
      (error: unknown) => ((error as { killed?: boolean }).killed === true ? undefined : false),
    );
  }
}
