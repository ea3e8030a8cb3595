// Accepts connections from local users to the agent's public sockets in /run/krg. The helper krg-listener
// does the listening, and passes each connection to the agent with the peer's SO_PEERCRED credentials, which
// Node.js cannot query. This module enforces the connection limit per user, and turns away the users who may not
// use krg before any service reads from their connections.
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { join } from 'node:path';
import type { Refusal } from '../../../proto/errors';
import { ConnectionCounter, type LocalCaller, type Peer } from './peer-credentials';
import { captureStderr, spawn } from '../linux/child-process';
import { holdsSocket, pinProcInode, readStartTicksOf } from '../linux/proc/process-ref';
import type { Logger } from '../daemon/log';
import { decodeControl, type PassedConnection } from '../wire/control';
import { FRAME } from '../wire/frames';
import { describeExit, HelperRestarts } from './helper-restarts';
import { fromIpcMessage } from './ipc-frames';
import { unlessOutOfDescriptors } from '../linux/proc/read-text';

const READY_TIMEOUT_MS = 10_000;

// Time for a rejected client to receive the reason. The tools send their requests immediately.
const REJECTED_CONNECTION_TIMEOUT_MS = 2_000;
// Longer, because a command must reliably learn the reason, even on a busy machine.
const DENIED_CONNECTION_TIMEOUT_MS = 10_000;

/** The handler for the connections to one socket. */
export interface SocketService {
  serve(socket: Socket, caller: LocalCaller): void;
  /**
   * Rejects a connection that exceeds the user's limit: sends `message` in the service's protocol. The listener
   * closes the socket shortly afterwards.
   */
  refuse(socket: Socket, message: string): void;
  /** Like `refuse`, for a user who may not use krg. Must not act on any request. */
  deny(socket: Socket, reason: Refusal): void;
}

/** A socket path and the service behind that path. */
interface Endpoint {
  readonly path: string;
  readonly service: SocketService;
}

/** The check of local callers; see agent/migration/trees/caller-check.ts. */
interface Callers {
  identify(peer: Peer): LocalCaller;
  whyNotListed(caller: LocalCaller): Promise<Refusal | undefined>;
}

/** Runs krg-listener, restarts the helper if it exits, and dispatches connections to the services. */
export class SocketListener {
  private child: ChildProcess | undefined;
  private readonly connections = new ConnectionCounter();
  private readonly restarts: HelperRestarts;
  private isClosed = false;

  constructor(
    private readonly nativeDirectory: string,
    private readonly endpoints: readonly Endpoint[],
    private readonly callers: Callers,
    log: Logger,
  ) {
    this.restarts = new HelperRestarts('krg-listener', log);
  }

  /**
   * Starts krg-listener. Resolves when all sockets are listening, and rejects if the helper fails to start.
   */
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
        const { type, payload } = fromIpcMessage(message);
        if (handle instanceof Socket) this.admit(decodeControl('PassedConnection', payload), handle);
        if (type !== FRAME.ipcReady) return;
        clearTimeout(timer);
        resolve();
      });
      child.once('error', (error) => reject(error));
      // Unlike 'exit', 'close' also follows a failed spawn.
      child.once('close', (code, signal) => {
        clearTimeout(timer);
        reject(
          new Error(`the agent cannot accept local connections: ${readStderr() || 'krg-listener exited'}`),
        );
        this.scheduleRestart(readStderr() || describeExit(code, signal));
      });
    });
  }

  private scheduleRestart(message: string): void {
    if (this.isClosed) return;
    // A failed start schedules the next restart.
    const restart = (): void => void (this.isClosed || this.open().catch(() => undefined));
    setTimeout(restart, this.restarts.recordCrash(message)).unref();
  }

  private admit(connection: PassedConnection, socket: Socket): void {
    const { socket: number, uid, gid, pid, procInode, socketInode } = connection;
    const caller = unlessOutOfDescriptors(() => {
      socket.once('close', pinProcInode(pid));
      const isCaller = socketInode === 0 || holdsSocket(pid, socketInode);
      const startTicks = isCaller ? (readStartTicksOf(pid, procInode) ?? -1) : -1;
      return this.callers.identify({ uid, gid, pid, startTicks, procInode });
    });
    if (caller === undefined) return void socket.destroy();
    const user = { uid: caller.limitsUid };
    const service = this.endpoints[number]?.service;
    const admission = this.connections.acquire(user);
    // A socket error means that the client has gone away.
    socket.on('error', () => socket.destroy()).once('close', () => this.connections.release(user));
    if (service === undefined || admission === 'drop') socket.destroy();
    else if (admission === 'reject') {
      service.refuse(socket, ConnectionCounter.limitMessage(user));
      setTimeout(() => socket.destroy(), REJECTED_CONNECTION_TIMEOUT_MS).unref();
    } else this.serveIfListed(service, socket, caller).catch(() => socket.destroy());
  }

  private async serveIfListed(service: SocketService, socket: Socket, caller: LocalCaller): Promise<void> {
    const reason = await this.callers.whyNotListed(caller);
    if (socket.destroyed) return;
    if (reason === undefined) return service.serve(socket, caller);
    service.deny(socket, reason);
    setTimeout(() => socket.destroy(), DENIED_CONNECTION_TIMEOUT_MS).unref();
  }

  /** Stops accepting connections. */
  close(): void {
    this.isClosed = true;
    // krg-listener exits when the IPC channel closes
    if (this.child?.connected === true) this.child.disconnect();
  }
}
