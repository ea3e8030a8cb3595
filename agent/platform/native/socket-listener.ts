// The way in for everybody on this node: krg-listener listens, asks the kernel who made each connection, and
// hands it over. Counts connections of a user.
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { ConnectionCounter, type Caller } from './peer-credentials';
import { captureStderr, spawn } from '../linux/child-process';
import type { Logger } from '../daemon/log';

const READY_TIMEOUT_MS = 10_000;
const RESTART_DELAY_MS = 1000; // after it ended by itself

/** What stands behind a socket. */
export interface SocketService {
  serve(socket: Socket, caller: Caller): void;
  /** For one connection too many: says so in the words of the service, and closes it. */
  refuse(socket: Socket, message: string): void;
}

/** Where a service is to be reached. */
interface Endpoint {
  readonly path: string;
  readonly service: SocketService;
}

/** What krg-listener says: that it listens, or of whom the connection is that comes with the message. */
interface ListenerMessage extends Caller {
  readonly ready?: boolean;
  readonly socket: number;
}

export class SocketListener {
  private child: ChildProcess | undefined;
  private readonly connections = new ConnectionCounter();
  private isClosed = false;

  constructor(
    private readonly nativeDirectory: string,
    private readonly endpoints: readonly Endpoint[],
    private readonly log: Logger,
  ) {}

  /** Resolves when everybody may come in; rejects when nobody can. */
  open(): Promise<void> {
    const child = spawn(
      join(this.nativeDirectory, 'krg-listener'),
      this.endpoints.map(({ path }) => path),
      { stdio: ['ignore', 'ignore', 'pipe', 'ipc'], cwd: '/' },
    );
    this.child = child;
    const readStderr = captureStderr(child);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => child.kill(), READY_TIMEOUT_MS);
      child.on('message', (message, handle) => {
        const received = message as unknown as ListenerMessage;
        if (received.ready === true) resolve();
        else if (handle instanceof Socket) this.admit(received, handle);
        if (received.ready === true) clearTimeout(timer);
      });
      child.once('error', (error) => reject(error));
      child.once('exit', () => {
        clearTimeout(timer);
        reject(
          new Error(`the agent cannot accept local connections: ${readStderr() || 'krg-listener exited'}`),
        );
        this.scheduleRestart(readStderr());
      });
    });
  }

  private scheduleRestart(message: string): void {
    if (this.isClosed) return;
    this.log.error({ error: message }, 'krg-listener exited');
    setTimeout(
      () =>
        this.isClosed
          ? undefined
          : void this.open().catch((error: unknown) =>
              this.log.error({ error: String(error) }, 'cannot restart krg-listener'),
            ),
      RESTART_DELAY_MS,
    ).unref();
  }

  private admit({ socket: number, uid, gid, pid }: ListenerMessage, socket: Socket): void {
    const caller = { uid, gid, pid };
    const service = this.endpoints[number]?.service;
    const admission = this.connections.acquire(caller);
    // whoever asked has ended
    socket.on('error', () => socket.destroy()).once('close', () => this.connections.release(caller));
    if (service === undefined || admission === 'drop') socket.destroy();
    else if (admission === 'reject') service.refuse(socket, ConnectionCounter.limitMessage(caller));
    else service.serve(socket, caller);
  }

  /** Nobody comes in any more. */
  close(): void {
    this.isClosed = true;
    if (this.child?.connected === true) this.child.disconnect(); // which it takes for the agent's end
  }
}
