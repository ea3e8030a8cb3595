// The client of a file server's barrier socket (native/sandbox/common/file-barrier.h). A barrier passes when the sandbox's
// cache reflects every file change that preceded the barrier. See docs/design/homefs.md.
import { FRAME } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';

/** Starts a barrier, and resolves when the barrier has passed. Never rejects. */
export type Barrier = () => Promise<void>;

/**
 * Runs one barrier at a time. The calls that arrive in the meantime share the promise of the next barrier, which
 * may never pass. Wait for that promise with settlesWithin().
 */
export function coalesce(barrier: Barrier): Barrier {
  let latest = Promise.resolve();
  let hasStarted = true;
  return () => {
    if (!hasStarted) return latest;
    hasStarted = false;
    return (latest = latest.then(() => {
      hasStarted = true;
      return barrier();
    }));
  };
}

/** The barriers of one file server. A barrier passes immediately if the server has exited. */
export class ServerBarrier {
  private link: NativeLink | undefined;
  private onReply = (): void => undefined;
  private isClosed = false;

  /** @param connect resolves with undefined if the server has exited */
  constructor(private readonly connect: () => Promise<NativeLink | undefined>) {}

  readonly pass: Barrier = coalesce(async () => {
    const link = this.link?.closed === false ? this.link : await this.open();
    if (this.isClosed) link?.close();
    if (link === undefined || link.closed) return;
    await new Promise<void>((resolve) => {
      this.onReply = resolve;
      link.send(FRAME.barrier);
    });
  });

  private async open(): Promise<NativeLink | undefined> {
    this.link = await this.connect();
    return this.link?.on('frame', () => this.onReply()).on('close', () => this.onReply());
  }

  close(): void {
    this.isClosed = true;
    this.link?.close();
  }
}
