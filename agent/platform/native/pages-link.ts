// The agent's client for krg-pages, the helper that transfers the CRIU images and memory of one migration.
// The helper runs in the role `serve` on the source node and `fetch` on the target node, and outlives the
// agent. See docs/design/memory-transfer.md and docs/reference/native-protocol.md.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { startDaemon } from '../linux/child-process';
import { readStat } from '../linux/proc/proc';
import { killProcess, type StartedProcess } from '../linux/proc/process-ref';
import { decodeControl, encodeControl } from '../wire/control';
import { FRAME, type Frame } from '../wire/frames';
import type { NativeLink } from './native-link';
import type { NativeSockets } from './native-sockets';

/** The result of a memory transfer, from the COMPLETE frame. */
export interface Completion {
  /** The processes that needed the memory have exited, so the remaining pages were not sent. */
  readonly isAbandoned: boolean;
  /** On the source, the size of the pages that were present. On the target, the bytes that were installed. */
  readonly bytes: number;
  readonly ms: number;
}

interface PagesEvents {
  /** One of the link's public state fields may have changed. */
  changed: [];
}

/** The parts of the agent that are needed to start or find krg-pages. */
interface PagesContext {
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
}

export type PagesRole = 'serve' | 'fetch';

// krg-pages may be too busy to read the order to exit, so the agent sends SIGTERM after a grace
// period. `serve` gets no time, because the target must not read the memory of a tree that resumes on the source.
const EXIT_GRACE_MS: Record<PagesRole, number> = { serve: 0, fetch: 5000 };
// Equals LINGER_TIMEOUT_MS in native/migration/pages/fetch.c, after which the helper exits anyway.
const COMMITTED_EXIT_GRACE_MS = 600_000;

/**
 * A connection to one krg-pages process. The public fields are updated from the frames of that process.
 */
export class PagesLink extends EventEmitter<PagesEvents> {
  isListening = false;
  isConnected = false;
  /** Why the last connection, or the last attempt to connect, failed. */
  connectionError: string | undefined;
  hasReceivedImages = false;
  isOpened = false;
  completion: Completion | undefined;
  /** The size of the address ranges that the source has yet to answer for, including untouched pages. */
  missingBytes: number | undefined;
  /** The memory that has been installed in the restored processes. Undefined until that transfer starts. */
  installedBytes: number | undefined;
  /** Why the transfer cannot continue: krg-pages reported a fatal error, or the link was ended or closed. */
  failure: string | undefined;

  /** The broker of `serve` or the guard of `fetch`. SIGTERM to this process also ends the confined child. */
  private readonly mainProcess: StartedProcess | undefined;

  private constructor(
    readonly link: NativeLink,
    private readonly role: PagesRole,
  ) {
    super();
    this.mainProcess = findMainProcess(link);
    link
      .on('frame', (frame) => this.handleFrame(frame))
      .on('close', () => {
        this.failure ??= 'krg-pages exited';
        this.emit('changed');
      });
  }

  /**
   * Starts krg-pages as a daemon and connects. Rejects with the helper's error output if the startup fails.
   */
  static async start(
    { nativeDirectory, nativeSockets }: PagesContext,
    role: PagesRole,
    id: string,
  ): Promise<PagesLink> {
    const kind = `pages-${role}` as const;
    const environment = { KRG_ADDRESS: nativeSockets.address(kind, id) };
    await startDaemon('krg-pages', [join(nativeDirectory, 'krg-pages'), role, id], environment);
    return new PagesLink(await nativeSockets.open(kind, id), role);
  }

  /**
   * Reconnects to a krg-pages that a previous agent started. Resolves with undefined if the process is gone.
   */
  static async find(
    { nativeSockets }: Pick<PagesContext, 'nativeSockets'>,
    role: PagesRole,
    id: string,
  ): Promise<PagesLink | undefined> {
    const link = await nativeSockets.find(`pages-${role}`, id);
    return link && new PagesLink(link, role);
  }

  private handleFrame({ type, payload }: Frame): void {
    if (type === FRAME.disconnected) this.connectionError = decodeControl('Failure', payload).reason;
    if (type === FRAME.listening) this.isListening = true;
    else if (type === FRAME.connected) this.isConnected = true;
    else if (type === FRAME.disconnected) this.isConnected = false;
    else if (type === FRAME.imagesReceived) this.hasReceivedImages = true;
    else if (type === FRAME.opened) this.isOpened = true;
    else if (type === FRAME.progress) this.readProgress(payload);
    else if (type === FRAME.complete) this.completion = readCompletion(payload);
    else if (type === FRAME.fatal) this.failure ??= decodeControl('Failure', payload).reason;
    this.emit('changed');
  }

  private readProgress(payload: Buffer): void {
    const progress = decodeControl('PagesProgress', payload);
    this.missingBytes = progress.missingBytes;
    this.installedBytes = progress.installedBytes;
  }

  send(type: number, payload?: Buffer): void {
    this.link.send(type, payload);
  }

  /** Starts sending the images in `directory`. `isFinal` means that CRIU has finished writing the images. */
  sendImages(directory: string, isFinal: boolean): void {
    this.send(FRAME.images, encodeControl('PagesImages', { directory, isFinal }));
  }

  /** Resolves when `condition` becomes true. Rejects if krg-pages fails or the timeout expires. */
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
   * Calls `act` once with the reason when krg-pages fails, or immediately if the failure has already
   * happened.
   *
   * @returns a function that cancels the subscription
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
   * Makes krg-pages exit promptly. If memory is still missing, the `fetch` side first kills the restored
   * processes. For the `fetch` side of a committed migration, call `endAfterResume` instead.
   */
  end(): void {
    this.shutDown(EXIT_GRACE_MS[this.role]);
  }

  /**
   * Makes `fetch` exit when CRIU has closed its connection. CRIU needs that connection to resume the guest,
   * which is the only copy of the tree after the commit.
   */
  endAfterResume(): void {
    this.shutDown(COMMITTED_EXIT_GRACE_MS);
  }

  private shutDown(graceMs: number): void {
    this.failure ??= 'the page transfer was aborted'; // makes pending `until` calls reject
    this.emit('changed');
    this.removeAllListeners('changed');
    this.link.send(FRAME.shutdown);
    this.link.finish();
    if (this.mainProcess === undefined) return;
    if (graceMs === 0) killProcess(this.mainProcess, 'SIGTERM');
    else setTimeout(killProcess, graceMs, this.mainProcess, 'SIGTERM').unref();
  }

  /** Closes the connection and leaves krg-pages running, for when the agent shuts down. */
  detach(): void {
    this.removeAllListeners('changed');
    this.link.close();
  }
}

// SO_PEERCRED still reports the PID of a main process that has been killed, and another program may have that PID.
function findMainProcess({ outerPid }: NativeLink): StartedProcess | undefined {
  if (outerPid === undefined) return undefined;
  const stat = readStat(outerPid);
  return stat?.comm.startsWith('krg-pages') === true ? { outerPid, startTicks: stat.startTicks } : undefined;
}

function readCompletion(payload: Buffer): Completion {
  const { isAbandoned, bytes, stats } = decodeControl('PagesComplete', payload);
  return { isAbandoned, bytes, ms: stats?.ms ?? 0 };
}
