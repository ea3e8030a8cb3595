// Runs krg-dispatch, the helper that owns the node's one TCP port. The helper passes data connections
// directly to krg-pages, krg-homefs and krg-netproxy, and passes all other connections to this agent. A part
// of the helper keeps the port and serves the data connections while no agent runs. See
// docs/design/transport.md.
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { join } from 'node:path';
import type { Logger } from '../daemon/log';
import { captureStderr, spawn } from '../linux/child-process';
import { FRAME } from '../wire/frames';
import { describeExit, HelperRestarts } from './helper-restarts';
import { fromIpcMessage, toIpcMessage } from './ipc-frames';

/** Returns the directory in which krg-dispatch finds the sockets of the programs that accept connections. */
export function endpointDirectory(runDirectory: string): string {
  return join(runDirectory, 'endpoints');
}

export interface DispatcherOptions {
  readonly nativeDirectory: string;
  /** See endpointDirectory(). */
  readonly directory: string;
  /** A numeric IP address. */
  readonly address: string;
  readonly port: number;
  readonly log: Pick<Logger, 'error'>;
  /** Receives each connection that starts with a TLS handshake. The peer is not authenticated yet. */
  readonly accept: (socket: Socket) => void;
}

/** A running krg-dispatch, which is restarted if it exits. */
export class Dispatcher {
  private child: ChildProcess | undefined;
  private readonly restarts: HelperRestarts;
  private isClosed = false;

  private constructor(private readonly options: DispatcherOptions) {
    this.restarts = new HelperRestarts('krg-dispatch', options.log);
  }

  /**
   * Starts krg-dispatch, which takes over the port from the krg-dispatch of an earlier agent.
   *
   * @throws if the port cannot be bound
   */
  static async start(options: DispatcherOptions): Promise<Dispatcher> {
    const dispatcher = new Dispatcher(options);
    await dispatcher.run();
    return dispatcher;
  }

  private run(): Promise<void> {
    const { nativeDirectory, directory, address, port, log, accept } = this.options;
    const child = spawn(join(nativeDirectory, 'krg-dispatch'), [directory, address, String(port)], {
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      cwd: '/',
    });
    this.child = child;
    const readStderr = captureStderr(child);
    let isReady = false;
    child.stderr?.on('data', (text: string) => isReady && log.error(text.trim()));
    return new Promise((resolve, reject) => {
      child.on('message', (message, socket) => {
        // The peer can disconnect at any moment, and an unhandled 'error' event would crash the agent.
        if (socket instanceof Socket) accept(socket.on('error', () => socket.destroy()));
        if (fromIpcMessage(message).type !== FRAME.ipcReady) return;
        isReady = true;
        resolve();
      });
      child.on('error', reject).once('close', (code, signal) => {
        if (isReady) this.restart(describeExit(code, signal));
        else reject(new Error(readStderr() || 'krg-dispatch exited'));
      });
    });
  }

  private restart(reason: string): void {
    if (this.isClosed) return;
    setTimeout(() => {
      if (!this.isClosed) this.run().catch((error: unknown) => this.restart(String(error)));
    }, this.restarts.recordCrash(reason)).unref();
  }

  /** Stops receiving connections. The port stays open for data connections, and for the next agent. */
  close(): void {
    this.isClosed = true;
    if (this.child?.connected === true) this.child.disconnect();
  }

  /** Closes the port entirely, for a node that has left its cluster. */
  release(): void {
    this.isClosed = true;
    if (this.child?.connected === true) this.child.send(toIpcMessage(FRAME.ipcRelease), () => undefined);
  }
}
