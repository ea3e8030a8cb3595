// One connection to a deputy, shim or krg-pages: frames in, frames out. Reconnecting is the owner's business.
import { FramedSocket } from './framed-socket';
import type { Frame } from './frames';

export class NativeLink extends FramedSocket {
  /** Resolves with the first frame of one of the types; rejects when the link closes or the time is over. */
  expect(types: readonly number[], timeoutMs: number): Promise<Frame> {
    return this.until((frame) => types.includes(frame.type), timeoutMs);
  }

  /** Shows every frame to `isLast` until it says yes; resolves with that one. Rejects as `expect` does. */
  until(isLast: (frame: Frame) => boolean, timeoutMs: number): Promise<Frame> {
    if (this.closed) return Promise.reject(new Error('the connection closed'));
    return new Promise((resolve, reject) => {
      const finish = (act: () => void): void => {
        clearTimeout(timer);
        this.off('frame', onFrame).off('close', onClose);
        act();
      };
      const onFrame = (frame: Frame): void => {
        if (isLast(frame)) finish(() => resolve(frame));
      };
      const onClose = (): void => finish(() => reject(new Error('the connection closed')));
      const timer = setTimeout(
        () => finish(() => reject(new Error(`no reply within ${timeoutMs} ms`))),
        timeoutMs,
      );
      this.on('frame', onFrame).on('close', onClose);
    });
  }
}

const EXIT_TIMEOUT_MS = 2000;

/** Resolves when a shim that was told to end has done so, or is given up. */
export async function waitForClose(link: NativeLink): Promise<void> {
  if (!link.closed) await link.until(() => false, EXIT_TIMEOUT_MS).catch(() => undefined);
}

/** Name of the data connection of one attempt to move a unit, on both sides. */
export function pagesId(ref: {
  readonly pid: number;
  readonly generation: number;
  readonly migrationId: number;
}): string {
  return `${ref.pid}.${ref.generation}.${ref.migrationId}`;
}
