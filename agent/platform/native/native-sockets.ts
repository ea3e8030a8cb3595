// Computes the addresses of the abstract Unix sockets on which krg's C helpers listen, and connects the agent
// to the helpers. The addresses are unguessable, so other users cannot bind them first. Connections are made
// through the helper krg-listener, which reports the peer's SO_PEERCRED credentials because Node.js cannot
// query them.
import type { ChildProcess } from 'node:child_process';
import { createHmac, randomBytes } from 'node:crypto';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { tryReadFile, replaceFile } from '../daemon/replace-file';
import { spawn } from '../linux/child-process';
import { unlessStalled } from '../linux/proc/exec-locked-entries';
import { readProcLink } from '../linux/proc/proc';
import { decodeControl, encodeControl, type AbstractAddress } from '../wire/control';
import { FRAME } from '../wire/frames';
import { describeExit, HelperRestarts, type CrashLog } from './helper-restarts';
import { fromIpcMessage, toIpcMessage } from './ipc-frames';
import { NativeLink } from './native-link';
import { isRootPeer, type Caller } from './peer-credentials';

const KEY_BYTES = 16;
// Versions of Node.js pad shorter abstract names differently, so every name has the full length.
const NAME_BYTES = 107;
// A deputy binds its socket within a millisecond of its execve, and a shim binds before its parent exits, so
// few retries are normally needed.
const CONNECT_TRIES = 100;
const MAX_RETRY_DELAY_MS = 20;
const NAMESPACE_TIMEOUT_MS = 5000; // for a connection in another process's network namespace
const MAX_RESTART_DELAY_MS = 100; // short, because a frozen process may be waiting for the connection

/** The kinds of helper sockets. docs/design/overview.md describes the helpers. */
export type NativeKind =
  | 'deputy'
  | 'init'
  | 'init-filters'
  | 'shim'
  | 'shim-files'
  | 'pages-serve'
  | 'pages-fetch'
  | 'homefs-home'
  | 'homefs-remote'
  | 'homefs-locks'
  | 'homefs-barrier'
  | 'netproxy-home'
  | 'netproxy-remote'
  | 'netproxy-sockets'
  | 'netproxy-leaving';

/**
 * Returns the ID in the address of a deputy, the relay that replaces a migrated process. `migrationId`
 * identifies the migration attempt that created the deputy.
 */
export function deputyId(pid: number, migrationId: number): string {
  return `${pid}.${migrationId}`;
}

interface ConnectOptions {
  readonly tries?: number;
  /**
   * For a deputy, which runs as a user: the PID that the peer must have, in the agent's namespace. If
   * omitted, the peer must be root.
   */
  readonly outerPid?: number;
}

type ConnectResult = { readonly peer: Caller; readonly socket: Socket } | 'not-listening';

/** Derives helper addresses from a secret key, and opens authenticated connections to the helpers. */
export class NativeSockets {
  private readonly key: Buffer;
  private readonly restarts: HelperRestarts;
  private connector: ChildProcess | undefined;
  private queue: Promise<unknown> = Promise.resolve();

  /** The key is stored in `stateDirectory`, so that a restarted agent finds the running helpers. */
  constructor(
    private readonly nativeDirectory: string,
    stateDirectory: string,
    log?: CrashLog,
  ) {
    this.restarts = new HelperRestarts('krg-listener', log, MAX_RESTART_DELAY_MS);
    const file = join(stateDirectory, 'address-key');
    const storedKey = Buffer.from(tryReadFile(file) ?? '', 'hex');
    this.key = storedKey.length === KEY_BYTES ? storedKey : randomBytes(KEY_BYTES);
    if (this.key !== storedKey) replaceFile(file, this.key.toString('hex'));
  }

  /**
   * Returns the address that a helper receives in KRG_ADDRESS. Never reuse an `id`, because any user can see
   * an address while it is bound, and could bind that address later.
   */
  address(kind: NativeKind, id: string): string {
    const secret = createHmac('sha256', this.key).update(`${kind}-${id}`).digest('hex');
    return `krg-${kind}-${secret.slice(0, 2 * KEY_BYTES)}`.padEnd(NAME_BYTES, '.');
  }

  /**
   * Connects to a helper, retrying for about two seconds by default. Rejects if the expected peer is not
   * listening by then.
   */
  async open(
    kind: NativeKind,
    id: string,
    { tries = CONNECT_TRIES, outerPid }: ConnectOptions = {},
  ): Promise<NativeLink> {
    const isExpectedPeer = (peer: Caller): boolean =>
      outerPid === undefined ? isRootPeer(peer) : peer.pid === outerPid;
    for (
      let attemptsLeft = tries, pauseMs = 1;
      ;
      attemptsLeft--, pauseMs = Math.min(2 * pauseMs, MAX_RETRY_DELAY_MS)
    ) {
      // krg-listener would wait for a stalled process, and delay all other connections.
      const address = unlessStalled(() => locate(this.address(kind, id), outerPid));
      const link = address && (await this.connect(address, isExpectedPeer));
      if (link !== undefined) return link;
      if (attemptsLeft <= 1) throw new Error(`krg-${kind} for ${id} is not listening`);
      await delay(pauseMs);
    }
  }

  /**
   * Connects to a root helper that should be running already. Resolves with undefined only if the helper is not
   * listening. Callers conclude from that result that the helper has exited, so the method keeps trying for as
   * long as krg-listener does not respond.
   */
  async find(kind: NativeKind, id: string): Promise<NativeLink | undefined> {
    const address = locate(this.address(kind, id), undefined);
    for (;;) {
      try {
        return await this.connect(address, isRootPeer);
      } catch {
        await delay(MAX_RESTART_DELAY_MS);
      }
    }
  }

  private connect(
    address: AbstractAddress,
    isExpectedPeer: (peer: Caller) => boolean,
  ): Promise<NativeLink | undefined> {
    const attempt = this.queue.then(async () => {
      // Retry if krg-listener was killed, because its death says nothing about the helper.
      for (
        let attemptsLeft = CONNECT_TRIES;
        attemptsLeft > 0;
        attemptsLeft--, await delay(Math.max(MAX_RETRY_DELAY_MS, this.restarts.remainingMs))
      ) {
        const result = await this.requestConnection(address);
        if (result === undefined) continue;
        if (result === 'not-listening') return undefined;
        const { peer, socket } = result;
        return isExpectedPeer(peer) ? new NativeLink(socket, peer.pid) : void socket.destroy();
      }
      throw new Error('krg-listener is not responding');
    });
    this.queue = attempt.catch(() => undefined); // krg-listener handles one request at a time
    return attempt;
  }

  // Resolves with undefined if krg-listener exits before replying.
  private requestConnection(address: AbstractAddress): Promise<ConnectResult | undefined> {
    const connector = (this.connector ??= this.startConnector());
    return new Promise((resolve) => {
      const finish = (result?: ConnectResult): void => {
        clearTimeout(timer);
        connector.off('message', onMessage).off('exit', onExit).off('error', onExit);
        resolve(result);
      };
      // The process may have stalled inside execve(2) since the agent has read its namespace.
      const giveUp = (): void => {
        this.connector = undefined;
        connector.kill('SIGKILL');
        finish('not-listening');
      };
      const timer = address.outerPid === undefined ? undefined : setTimeout(giveUp, NAMESPACE_TIMEOUT_MS);
      const onExit = (): void => finish();
      const onMessage = (message: unknown, socket: unknown): void => {
        if (!(socket instanceof Socket)) return finish('not-listening');
        // The peer can disconnect at any moment, and an unhandled 'error' event would crash the agent.
        socket.on('error', () => socket.destroy());
        finish({ peer: decodeControl('PassedConnection', fromIpcMessage(message).payload), socket });
      };
      connector.on('message', onMessage).once('exit', onExit).once('error', onExit);
      const request = toIpcMessage(FRAME.ipcConnect, encodeControl('AbstractAddress', address));
      connector.send(request, (error) => (error === null ? undefined : onExit()));
    });
  }

  private startConnector(): ChildProcess {
    const connector = spawn(join(this.nativeDirectory, 'krg-listener'), [], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      cwd: '/',
    });
    const clearConnector = (): void => {
      // the next request starts a new krg-listener
      if (this.connector === connector) this.connector = undefined;
    };
    connector.on('exit', clearConnector).on('error', clearConnector).unref();
    connector.once(
      'exit',
      (code, signal) => code === 0 || this.restarts.recordCrash(describeExit(code, signal)),
    );
    connector.channel?.unref();
    return connector;
  }

  /** Stops the krg-listener child. Established connections stay open. */
  close(): void {
    if (this.connector?.connected === true) this.connector.disconnect();
  }
}

// Returns the address in the network namespace of a process, by default in the agent's.
function locate(name: string, outerPid: number | undefined): AbstractAddress {
  const isOtherNamespace = outerPid !== undefined && isInOtherNetworkNamespace(outerPid);
  return { name, outerPid: isOtherNamespace ? outerPid : undefined };
}

/**
 * Returns whether a process is outside the agent's network namespace, so that its sockets can be reached only
 * through its PID. Returns false if the process has exited.
 */
export function isInOtherNetworkNamespace(outerPid: number): boolean {
  const network = readProcLink(outerPid, 'ns/net');
  return network !== undefined && network !== readProcLink('self', 'ns/net');
}
