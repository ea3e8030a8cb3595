// The rooms of this host: in each the programs of one user of one home see their home's files (native/homefs).
import { closeSync, openSync } from 'node:fs';
import type { HomeFiles__Output, UserCredentials__Output } from '../../../proto';
import type { Journal } from '../../platform/daemon/log';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import type { GuestNamespace } from '../../platform/linux/guest-namespace';
import { updateFileWaits, type FileWaits } from '../../../scheduler/load/file-waits';
import { FRAME } from '../../platform/native/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { UserFiles } from '../../platform/native/user-files';
import { sandboxIdFromToken } from './file-servers';
import { stopEndpoint, findEndpoint, startEndpoint, type EndpointContext } from './endpoint';

interface Sandbox {
  readonly record: SandboxRecord;
  readonly link: NativeLink;
  /** Since when its home has not been heard, on performance.now()'s clock; undefined: it is there. */
  silentSinceMs: number | undefined;
}

const HOME_DISCONNECT_GRACE_MS = 2000; // a connection that heals is back sooner
const COUNTS_TIMEOUT_MS = 2000;

interface SandboxContext extends EndpointContext {
  readonly files: Pick<UserFiles, 'run'>;
  readonly guestNamespace: GuestNamespace;
  readonly journal: Journal;
}

// Without it programs from elsewhere have this node's network.
function checkTunDevice(): string | undefined {
  try {
    closeSync(openSync('/dev/net/tun', 'r+'));
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

export class Sandboxes {
  private readonly sandboxes = new Map<string, Promise<Sandbox>>();
  private readonly waits = new Map<string, FileWaits>();
  private isClosing = false;

  private readonly tunError = checkTunDevice();

  /** `isUsed`: whether a program lives in the room of this name. */
  constructor(
    private readonly context: SandboxContext,
    readonly isUsed: (id: string) => boolean,
  ) {
    if (this.tunError !== undefined)
      context.journal.add(
        'note',
        `TUN is unavailable (${this.tunError}): processes with network sockets cannot migrate to this node, and other guests use this node's network`,
      );
  }

  /**
   * The room with the files that a home serves for this user (null: root); made when there is none. `address`: of
   * the home; `shared`: mount points of file systems that this node has itself. Rejects with why it cannot be made.
   */
  open(
    address: string,
    files: HomeFiles__Output,
    user: UserCredentials__Output | null,
    shared: readonly string[],
  ): Promise<SandboxRecord> {
    const id = sandboxIdFromToken(files.token);
    const found = this.sandboxes.get(id);
    const creating = found ?? this.create(id, address, files, user, shared);
    if (found === undefined) this.register(id, creating);
    return creating.then(({ record }) => record);
  }

  private async create(
    id: string,
    address: string,
    files: HomeFiles__Output,
    user: UserCredentials__Output | null,
    shared: readonly string[],
  ): Promise<Sandbox> {
    const { commandPrefix } = this.context.guestNamespace;
    const hasNetwork = files.networkPort > 0 && this.tunError === undefined;
    const { link, payload } = await startEndpoint(this.context, 'homefs-remote', id, {
      type: FRAME.connect,
      strings: [
        `host=${address}`,
        `port=${files.port}`,
        `token=${files.token}`,
        `user=${user?.uid ?? 0}:${user?.gid ?? 0}`,
        `name=${files.hostName}`,
        ...(hasNetwork ? ['network=own'] : []),
        ...shared.map((path) => `share=${path}`),
      ],
      answer: FRAME.sandbox,
      enter: commandPrefix,
    });
    const holderPid = payload.readUInt32LE(0);
    if (hasNetwork)
      this.stopNetworkWithSandbox(link, (await this.startNetwork(id, address, files, holderPid)).link);
    const record = { id, holderPid, hasFiles: true, hasNetwork };
    return { record, link, silentSinceMs: undefined };
  }

  /** One that has nothing but the home's network: its files this node has itself. Rejects with why it cannot be made. */
  openNetworkOnly(address: string, files: HomeFiles__Output): Promise<SandboxRecord> {
    const id = sandboxIdFromToken(files.token);
    const found = this.sandboxes.get(id);
    const creating = found ?? this.createNetworkOnly(id, address, files);
    if (found === undefined) this.register(id, creating);
    return creating.then(({ record }) => record);
  }

  private async createNetworkOnly(id: string, address: string, files: HomeFiles__Output): Promise<Sandbox> {
    if (this.tunError !== undefined) throw new Error(`TUN is unavailable (${this.tunError})`);
    const { link, payload } = await this.startNetwork(id, address, files);
    const holderPid = payload.readUInt32LE(0);
    const record = { id, holderPid, hasFiles: false, hasNetwork: true };
    return { record, link, silentSinceMs: undefined };
  }

  // `holder`: of the room that shall have it; undefined: it has one of its own.
  private startNetwork(
    id: string,
    address: string,
    { addresses, networkPort, token }: HomeFiles__Output,
    holder?: number,
  ): Promise<{ readonly link: NativeLink; readonly payload: Buffer }> {
    const { guestNamespace, nativeSockets } = this.context;
    return startEndpoint(this.context, 'netproxy-remote', id, {
      type: FRAME.connect,
      strings: [
        `host=${address}`,
        `port=${networkPort}`,
        `token=${token}`,
        `sockets=${nativeSockets.address('netproxy-leaving', id)}`,
        ...(holder === undefined ? [] : [`sandbox=${holder}`]),
        ...addresses.map((homeAddress) => `home-address=${homeAddress}`),
      ],
      answer: FRAME.sandbox,
      followUp: FRAME.connected, // whoever begins there at once finds the home's services
      enter: guestNamespace.commandPrefix,
    });
  }

  // Without the room nobody has that network.
  private stopNetworkWithSandbox(sandbox: NativeLink, network: NativeLink): void {
    sandbox.on('close', () => {
      if (this.isClosing) network.close();
      else stopEndpoint(network);
    });
  }

  private register(id: string, creating: Promise<Sandbox>): void {
    this.sandboxes.set(id, creating);
    const forget = (): void => void (this.sandboxes.delete(id), this.waits.delete(id));
    creating.then((sandbox) => {
      const { link } = sandbox;
      link.on('close', forget);
      link.on('frame', ({ type }) => {
        if (type === FRAME.connected) sandbox.silentSinceMs = undefined;
        if (type === FRAME.disconnected) sandbox.silentSinceMs ??= performance.now();
      });
      if (link.closed) forget();
    }, forget);
  }

  /** Finds one of an earlier agent again, in which `pid` lives. */
  async adopt(record: SandboxRecord, pid: number): Promise<void> {
    if (this.sandboxes.has(record.id)) return;
    const files = record.hasFiles ? await findEndpoint(this.context, 'homefs-remote', record.id) : undefined;
    const network = record.hasNetwork
      ? await findEndpoint(this.context, 'netproxy-remote', record.id)
      : undefined;
    const link = record.hasFiles ? files : network;
    if (files !== undefined && network !== undefined) this.stopNetworkWithSandbox(files, network);
    if (link !== undefined)
      this.register(record.id, Promise.resolve({ record, link, silentSinceMs: undefined }));
    else this.context.journal.add('error', `${pid} lost the connection to its home node's files or network`);
  }

  /** Ends those where nobody lives and whose home serves them no more. Periodic. */
  async stopAbandoned(nowMs: number): Promise<void> {
    for (const [id, creating] of [...this.sandboxes]) {
      const sandbox = await creating.catch(() => undefined);
      if (sandbox?.silentSinceMs === undefined || nowMs - sandbox.silentSinceMs < HOME_DISCONNECT_GRACE_MS)
        continue;
      if (!this.isUsed(id)) stopEndpoint(sandbox.link);
    }
  }

  /** Asks each how long its programs have waited for their home's files. Periodic. */
  async sampleFileWaits(): Promise<void> {
    for (const [id, creating] of [...this.sandboxes]) {
      const sandbox = await creating.catch(() => undefined);
      if (sandbox?.record.hasFiles !== true || sandbox.link.closed) continue;
      const answer = sandbox.link.expect([FRAME.stats], COUNTS_TIMEOUT_MS);
      sandbox.link.send(FRAME.stats);
      const counts = await answer.catch(() => undefined);
      if (counts === undefined) continue;
      const waitedMs = Number(counts.payload.readBigUInt64LE(8)) / 1000;
      this.waits.set(id, updateFileWaits(this.waits.get(id), waitedMs, performance.now()));
    }
  }

  /** Part of the last seconds in which programs in this room waited for their home's files. */
  fileWaitFraction(id: string): number {
    return this.waits.get(id)?.share ?? 0;
  }

  /** Has the home know all that a frozen unit has not read yet, of these sockets. Rejects with why it cannot. */
  async detachSockets(
    { id }: Pick<SandboxRecord, 'id'>,
    pid: number,
    sockets: readonly string[],
  ): Promise<void> {
    const address = this.context.nativeSockets.address('netproxy-leaving', id);
    await this.context.files.run(['hand-over-remote', address, String(pid), ...sockets]);
  }

  /** Joins these new sockets of a unit that has come to the services that it was connected with. Rejects with why it cannot. */
  async attachSockets(
    { id }: Pick<SandboxRecord, 'id'>,
    pid: number,
    sockets: readonly string[],
  ): Promise<void> {
    const address = this.context.nativeSockets.address('netproxy-leaving', id);
    await this.context.files.run(['hand-over-services', address, String(pid), ...sockets]);
  }

  get count(): number {
    return this.sandboxes.size;
  }

  /** What their krg-rooms are called by. */
  ids(): string[] {
    return [...this.sandboxes.keys()];
  }

  /** The agent goes; the rooms do not. */
  close(): void {
    this.isClosing = true;
    for (const creating of this.sandboxes.values())
      creating.then(
        ({ link }) => link.close(),
        () => undefined,
      );
  }
}
