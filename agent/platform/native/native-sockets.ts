// Where the native programs of this node listen, and the way to them: addresses that nobody can guess, and
// krg-listener, which asks the kernel who answers there.
import type { ChildProcess } from 'node:child_process';
import { createHmac, randomBytes } from 'node:crypto';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { tryReadFile, replaceFile } from '../daemon/replace-file';
import { spawn } from '../linux/child-process';
import { readProcLink } from '../linux/proc/proc';
import { NativeLink } from './native-link';
import type { Caller } from './peer-credentials';

const KEY_BYTES = 16;
const NAME_BYTES = 107; // a full abstract name reads the same to every version of Node
// an exec'd deputy binds within a millisecond, a shim before its parent exits
const CONNECT_TRIES = 100;
const MAX_RETRY_DELAY_MS = 20;

/** The native programs that are spoken to. */
export type NativeKind =
  | 'deputy'
  | 'shim'
  | 'pages-serve'
  | 'pages-fetch'
  | 'homefs-home'
  | 'homefs-remote'
  | 'homefs-locks'
  | 'netproxy-home'
  | 'netproxy-remote'
  | 'netproxy-sockets'
  | 'netproxy-leaving';

/** Of the deputy of a process, for its address. `move`: number of the attempt that made it one. */
export function deputyId(pid: number, migrationId: number): string {
  return `${pid}.${migrationId}`;
}

interface ConnectOptions {
  readonly tries?: number;
  /** Whose process a deputy is, in the agent's namespace. All others are root's. */
  readonly outerPid?: number;
}

interface ConnectResult {
  readonly peer: Caller;
  /** Undefined when nobody listens there. */
  readonly socket: Socket | undefined;
}

export class NativeSockets {
  private readonly key: Buffer;
  private connector: ChildProcess | undefined;
  private queue: Promise<unknown> = Promise.resolve();

  /** The key is kept in `stateDirectory`, so that the next agent finds the same programs. */
  constructor(
    private readonly nativeDirectory: string,
    stateDirectory: string,
  ) {
    const file = join(stateDirectory, 'address-key');
    const storedKey = Buffer.from(tryReadFile(file) ?? '', 'hex');
    this.key = storedKey.length === KEY_BYTES ? storedKey : randomBytes(KEY_BYTES);
    if (this.key !== storedKey) replaceFile(file, this.key.toString('hex'));
  }

  /**
   * Where a program listens: KRG_ADDRESS of its environment. Everybody sees an address that is in use, so an
   * `id` must not come again.
   */
  address(kind: NativeKind, id: string): string {
    const secret = createHmac('sha256', this.key).update(`${kind}-${id}`).digest('hex');
    return `krg-${kind}-${secret.slice(0, 2 * KEY_BYTES)}`.padEnd(NAME_BYTES, '.');
  }

  /** Connects, trying for up to two seconds; rejects when the program does not listen by then. */
  async open(
    kind: NativeKind,
    id: string,
    { tries = CONNECT_TRIES, outerPid }: ConnectOptions = {},
  ): Promise<NativeLink> {
    const isExpectedPeer = ({ uid, pid }: Caller): boolean =>
      outerPid === undefined ? uid === 0 : pid === outerPid;
    const network = outerPid === undefined ? undefined : readProcLink(outerPid, 'ns/net'); // undefined: it has ended
    const isOtherNamespace = network !== undefined && network !== readProcLink('self', 'ns/net');
    const namespacePrefix = isOtherNamespace ? `${outerPid} ` : '';
    for (
      let attemptsLeft = tries, pauseMs = 1;
      ;
      attemptsLeft--, pauseMs = Math.min(2 * pauseMs, MAX_RETRY_DELAY_MS)
    ) {
      const socket = await this.connect(`${namespacePrefix}${this.address(kind, id)}`, isExpectedPeer);
      if (socket !== undefined) return new NativeLink(socket);
      if (attemptsLeft <= 1) throw new Error(`krg-${kind} for ${id} is not listening`);
      await delay(pauseMs);
    }
  }

  private connect(address: string, isExpectedPeer: (peer: Caller) => boolean): Promise<Socket | undefined> {
    const attempt = this.queue.then(async () => {
      // one krg-listener that was killed says nothing about who listens
      for (
        let attemptsLeft = CONNECT_TRIES;
        attemptsLeft > 0;
        attemptsLeft--, await delay(MAX_RETRY_DELAY_MS)
      ) {
        const result = await this.requestConnection(address);
        if (result === undefined) continue;
        if (result.socket !== undefined && isExpectedPeer(result.peer)) return result.socket;
        return void result.socket?.destroy();
      }
      throw new Error('krg-listener is not responding');
    });
    this.queue = attempt.catch(() => undefined); // it answers one question at a time
    return attempt;
  }

  // Resolves with undefined when krg-listener ends before it answers.
  private requestConnection(address: string): Promise<ConnectResult | undefined> {
    const connector = (this.connector ??= this.startConnector());
    return new Promise((resolve) => {
      const finish = (result?: ConnectResult): void => {
        connector.off('message', onMessage).off('exit', onExit).off('error', onExit);
        resolve(result);
      };
      const onExit = (): void => finish();
      const onMessage = (peer: unknown, socket: unknown): void => {
        // whoever is there may go at any moment
        if (socket instanceof Socket) socket.on('error', () => socket.destroy());
        finish({ peer: peer as Caller, socket: socket instanceof Socket ? socket : undefined });
      };
      connector.on('message', onMessage).once('exit', onExit).once('error', onExit);
      connector.send(address, (error) => (error === null ? undefined : onExit()));
    });
  }

  private startConnector(): ChildProcess {
    const connector = spawn(join(this.nativeDirectory, 'krg-listener'), [], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      cwd: '/',
    });
    const clearConnector = (): void => {
      if (this.connector === connector) this.connector = undefined; // the next question starts another
    };
    connector.on('exit', clearConnector).on('error', clearConnector).unref();
    connector.channel?.unref();
    return connector;
  }

  /** The connections that there are go on. */
  close(): void {
    if (this.connector?.connected === true) this.connector.disconnect();
  }
}
