// The agent's connection to one of krg's long-lived C helpers, such as a deputy, a shim or krg-pages
// (docs/reference/native-protocol.md). The owner of a link is responsible for reconnecting.
import type { Socket } from 'node:net';
import { FramedSocket } from './framed-socket';
import type { Frame } from '../wire/frames';

/** A framed socket on which a caller can wait for a particular frame. */
export class NativeLink extends FramedSocket {
  /** @param outerPid the PID of the process that opened the helper's listening socket, from SO_PEERCRED */
  constructor(
    socket: Socket,
    readonly outerPid?: number,
  ) {
    super(socket);
  }

  /**
   * Resolves with the next frame that has one of the given types. Rejects if the link closes or the timeout
   * expires.
   */
  expect(types: readonly number[], timeoutMs: number): Promise<Frame> {
    return this.until((frame) => types.includes(frame.type), timeoutMs);
  }

  /**
   * Passes each incoming frame to `isLast`, and resolves with the first frame for which `isLast` returns
   * true. Rejects if the link closes or the timeout expires.
   */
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

/** Waits up to 2 s for a helper that was told to exit to close its link. Never rejects. */
export async function waitForClose(link: NativeLink): Promise<void> {
  if (!link.closed) await link.until(() => false, EXIT_TIMEOUT_MS).catch(() => undefined);
}

/**
 * Returns the ID of the krg-pages connection, which carries the images and memory of one migration attempt.
 * The source and the target use the same ID.
 */
export function pagesId(ref: {
  readonly pid: number;
  readonly generation: number;
  readonly migrationId: number;
}): string {
  return `${ref.pid}.${ref.generation}.${ref.migrationId}`;
}
