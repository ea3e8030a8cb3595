// One side of a move's data connection: starts krg-pages or finds it again, and keeps what it said
// (docs/native-protocol.md).
import { bytesOf } from '../../../proto/byte-text';
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { startDaemon } from '../linux/child-process';
import { FRAME, type Frame } from './frames';
import type { NativeLink } from './native-link';
import type { NativeSockets } from './native-sockets';

const PAGE_BYTES = 4096;
const FRAME_BYTES = 512 << 10; // of a list that is sent in several frames; the limit is twice that

/** How a transfer of memory ended, as COMPLETE tells it. */
export interface Completion {
  /** The processes that wanted the memory have ended, so the rest was not sent. */
  readonly isAbandoned: boolean;
  /** Of the pages that were present, on the source; on the target what was filled. */
  readonly bytes: number;
  readonly ms: number;
}

interface PagesEvents {
  /** Something of what it keeps is different now. */
  changed: [];
}

/** What krg-pages is started and found with. */
interface PagesContext {
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
}

export type PagesRole = 'serve' | 'fetch';

export class PagesLink extends EventEmitter<PagesEvents> {
  port: number | undefined;
  isLinked = false;
  hasArrived = false;
  isOpened = false;
  completion: Completion | undefined;
  missingBytes: number | undefined;
  /** Why it gave up; its process is gone then, or ends. */
  failure: string | undefined;

  private constructor(private readonly link: NativeLink) {
    super();
    link
      .on('frame', (frame) => this.handleFrame(frame))
      .on('close', () => {
        this.failure ??= 'krg-pages exited';
        this.emit('changed');
      });
  }

  /** Starts a side; it outlives this agent. Rejects with what it said when it does not come up. */
  static async start(
    { nativeDirectory, nativeSockets }: PagesContext,
    role: PagesRole,
    id: string,
  ): Promise<PagesLink> {
    const kind = `pages-${role}` as const;
    const environment = { KRG_ADDRESS: nativeSockets.address(kind, id) };
    await startDaemon('krg-pages', [join(nativeDirectory, 'krg-pages'), role, id], environment);
    return new PagesLink(await nativeSockets.open(kind, id));
  }

  /** One that an earlier agent started; undefined when it is gone. */
  static async find(
    { nativeSockets }: Pick<PagesContext, 'nativeSockets'>,
    role: PagesRole,
    id: string,
  ): Promise<PagesLink | undefined> {
    return nativeSockets.open(`pages-${role}`, id, { tries: 1 }).then(
      (link) => new PagesLink(link),
      () => undefined,
    );
  }

  private handleFrame({ type, payload }: Frame): void {
    if (type === FRAME.listening) this.port = payload.readUInt16LE(0);
    else if (type === FRAME.connected) this.isLinked = true;
    else if (type === FRAME.disconnected) this.isLinked = false;
    else if (type === FRAME.imagesReceived) this.hasArrived = true;
    else if (type === FRAME.opened) this.isOpened = true;
    else if (type === FRAME.progress) this.missingBytes = Number(payload.readBigUInt64LE(0));
    else if (type === FRAME.complete) this.completion = readCompletion(payload);
    else if (type === FRAME.fatal) this.failure ??= payload.toString('utf8').replace(/\0.*$/s, '');
    this.emit('changed');
  }

  /** Sends a frame of strings. */
  send(type: number, strings: readonly string[] = []): void {
    this.link.send(type, bytesOf(strings.map((text) => `${text}\0`).join('')));
  }

  /** Sends a list that may be too long for one frame, and `last` in the last one. */
  sendList(type: number, strings: readonly string[], last: readonly string[]): void {
    let frame: string[] = [];
    let size = 0;
    for (const text of strings) {
      if (size > FRAME_BYTES) {
        this.send(type, frame);
        [frame, size] = [[], 0];
      }
      frame.push(text);
      size += text.length;
    }
    this.send(type, [...frame, ...last]);
  }

  /** Resolves when it is as wanted; rejects when krg-pages gives up or the time is over. */
  async until(condition: () => boolean, timeoutMs: number, timeoutMessage: string): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    while (!condition()) {
      if (this.failure !== undefined) throw new Error(this.failure);
      if (performance.now() >= deadlineMs)
        throw new Error(`${timeoutMessage} within ${Math.round(timeoutMs / 1000)} s`);
      await this.waitForChange(deadlineMs - performance.now());
    }
  }

  /**
   * Calls `act` once with why it gave up, when it does or has; never after the function that is returned was
   * called.
   */
  onFailure(act: (reason: string) => void): () => void {
    const stop = (): void => void this.off('changed', check);
    const check = (): void => {
      if (this.failure === undefined) return;
      stop();
      act(this.failure);
    };
    this.on('changed', check);
    check();
    return stop;
  }

  private waitForChange(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.off('changed', wake);
        resolve();
      };
      const timer = setTimeout(wake, timeoutMs);
      this.on('changed', wake);
    });
  }

  get closed(): boolean {
    return this.link.closed;
  }

  /**
   * It is not needed any more, or must give up: it exits. A fetch that still misses memory ends the body
   * first.
   */
  end(): void {
    this.failure ??= 'the page transfer was aborted'; // whoever still waits for something of it need not
    this.emit('changed');
    this.removeAllListeners('changed');
    this.link.send(FRAME.shutdown);
    this.link.finish();
  }

  /** The agent goes; krg-pages does not. */
  detach(): void {
    this.removeAllListeners('changed');
    this.link.close();
  }
}

// Of serve: bytes asked for, bytes sent, pages absent, repeated, literal, milliseconds. Of fetch: faults,
// bytes filled.
function readCompletion(payload: Buffer): Completion {
  const number = (index: number): number => Number(payload.readBigUInt64LE(1 + 8 * index));
  const isServe = payload.length > 1 + 8 * 2;
  return {
    isAbandoned: payload.readUInt8(0) !== 0,
    bytes: isServe ? PAGE_BYTES * (number(3) + number(4)) : number(1),
    ms: isServe ? number(5) : 0,
  };
}
