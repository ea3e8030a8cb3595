// The files of this home where its programs run: a krg-room for each host and user who has programs there, and a
// krg-network beside it. It ends a while after the last of them, children included that outlived who took them there.
import { bytesOf } from '../../proto/byte-text';
import { createHash, randomBytes } from 'node:crypto';
import { hostname, networkInterfaces } from 'node:os';
import { once } from 'node:events';
import { join } from 'node:path';
import { ok, type HomeFiles, type Result } from '../../proto';
import { refuse } from '../../proto/errors';
import { numeric } from '../cluster/numeric-address';
import type { Peers } from '../cluster/peers';
import type { Config } from '../config/config';
import { RecordStore, type HomeRecord, type ServedSince } from '../daemon/record-store';
import { readMounts } from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/user-rights';
import { homeDirectory, toldName } from '../linux/user-names';
import { FRAME, type Frame } from '../native/frames';
import type { NativeLink } from '../native/native-link';
import type { UserFiles } from '../native/user-files';
import { endRoomEnd, findRoomEnd, startRoomEnd, type RoomHost } from './room-end';
import { isLent } from './lent-paths';
import { visibleMounts } from './shared-files';

const TOKEN_BYTES = 32;
const TEMPORARY = ['/tmp', '/var/tmp', '/dev/shm'];
const ASK_LIMIT_MS = 2000;
const UNDO_LIMIT_MS = 60_000; // it may write hundreds of MiB
const LENT_MS = 5000; // until who asked for it has asked the target as well, which says then that somebody comes
const SETTLED_MS = 1000; // whoever is to live there has begun by then

interface FileServer {
  readonly number: number;
  readonly target: number;
  /** Whose files: user and groups as text. */
  readonly user: string;
  readonly port: number;
  /** Where its network is; 0: programs have that of the node on which they run. */
  readonly networkPort: number;
  readonly token: string;
  /** Its programs have the network of the node on which they run because they were started so. */
  readonly nodeNetwork?: boolean;
  /** What it never serves, besides /proc, /sys, /dev and /run. */
  readonly hidden: readonly string[];
  /** What was mounted when it began: it sees no other, and holds these. */
  readonly mounts: string;
  /** Of one for a host, where others may be root: it serves these and what everybody may read. */
  readonly lent?: readonly string[];
}

/** Programs that may share a server, and so a room. */
type Clients = Pick<FileServer, 'target' | 'user' | 'nodeNetwork'>;

/** One that runs. */
export interface Served extends FileServer {
  /** What its krg-room is called by, and its krg-network. */
  readonly id: string;
  readonly link: NativeLink;
  /** Another one when it was killed. */
  network: NativeLink | undefined;
  /** Moves under way that count on it. */
  borrowers: number;
  /** On performance.now()'s clock. */
  neededMs: number;
  /** Nobody lives in its room, by the word of the node where that is. */
  isDeserted: boolean;
  /** Its host has died, as far as this home is concerned. */
  isGivenUp: boolean;
  /** The last that it has had, as far as this agent knows. */
  lastMark: number;
  lent?: readonly string[];
}

/** A unit that is to run on another node. */
export interface Borrower {
  readonly pid: number;
  readonly target: number;
  /** null: root. */
  readonly user: FileUser | null;
  /** It has the network of that node. */
  readonly nodeNetwork: boolean;
  /** What it stands in and has open, as far as that is believed. */
  readonly files: readonly string[];
}

/** A file server that does not end until it is given back; then as soon as no program needs it. */
export interface BorrowedServer {
  readonly number: number;
  readonly port: number;
  readonly networkPort: number;
  readonly token: string;
  readonly hidden: readonly string[];
  giveBack(): void;
}

/** `mark`: since when its changes are to be undone. */
export interface MarkedProgram {
  readonly mark: number;
  readonly pid: number;
}

interface CutServer {
  /** By PID: how many changes were not undone, until somebody has been told. */
  readonly left: Map<number, number>;
  readonly lent: readonly string[];
}

interface Home extends RoomHost {
  readonly files: UserFiles;
  readonly config: Pick<Config, 'limits' | 'paths' | 'rooms'>;
  readonly peers: Pick<Peers, 'ask' | 'nodes' | 'self'>;
}

export class FileServers {
  private readonly servers = new Map<string, Promise<Served>>();
  private readonly recordStore: RecordStore<FileServer>;
  /** By PID of a unit under way: the one that it will have. */
  private readonly next = new Map<number, Served>();
  /** By number: what came of those whose host was given up, for each of its programs that is begun again. */
  private readonly cuts = new Map<number, Promise<CutServer | undefined>>();
  private last = 0;
  private isClosing = false;
  /** Some node has not got the files of this one. */
  isWanted = false;

  /** `away`: the units of this home that are away, and the number of the server by which they are. */
  constructor(
    private readonly home: Home,
    private readonly away: () => readonly Pick<HomeRecord, 'pid' | 'fileServer' | 'saved'>[],
  ) {
    this.recordStore = new RecordStore(join(home.config.paths.state, 'file-servers'), 'agent');
  }

  /** Finds those of an earlier agent again. */
  async adopt(): Promise<void> {
    for (const record of this.recordStore.readAll()) {
      this.last = Math.max(this.last, record.number);
      const link = await findRoomEnd(this.home, 'room-home', idOf(record));
      const network =
        record.networkPort > 0 ? await findRoomEnd(this.home, 'network-home', idOf(record)) : undefined;
      const hasLostNetwork = record.networkPort > 0 && network === undefined;
      const isPassedBy = hasLostNetwork || this.servers.has(nameOf(record));
      const name = isPassedBy ? `${nameOf(record)} ${record.number}` : nameOf(record);
      if (link === undefined) this.recordStore.remove(record.number);
      else this.keep(name, Promise.resolve(this.served(record, link, network)));
    }
  }

  /** What a host needs to know to tell whether it has the same files itself. */
  async describe(): Promise<HomeFiles> {
    return {
      port: 0,
      token: '',
      hostName: hostname(),
      kernel: await this.home.files.kernel(),
      mounts: visibleMounts(readMounts('self')),
      addresses: ownAddresses(),
    };
  }

  /** The server for this unit, if there is one. */
  async find(borrower: Borrower): Promise<BorrowedServer | undefined> {
    const clients = clientsOf(borrower);
    await this.passByOutdated(clients);
    const found = this.servers.get(nameOf(clients));
    return found === undefined ? undefined : this.borrow(await found, borrower);
  }

  /** The same, and starts one if there is none. Rejects with why it does not come up. */
  async open(borrower: Borrower): Promise<BorrowedServer> {
    return this.borrow(await this.serverFor(clientsOf(borrower)), borrower);
  }

  private async borrow(server: Served, { pid, files }: Borrower): Promise<BorrowedServer> {
    const letGo = hold(server);
    await this.lendFiles(server, [...files, ...(await this.lentTo(pid))]).catch((error: unknown) => {
      letGo();
      throw error;
    });
    this.next.set(pid, server);
    const giveBack = (): void => {
      this.next.delete(pid);
      letGo();
    };
    const { number, port, networkPort, token, hidden } = server;
    return { number, port, networkPort, token, hidden, giveBack };
  }

  // What a program had on a host it has on the next, also if that was given up.
  private async lentTo(pid: number): Promise<readonly string[]> {
    const server = (await this.serverOf(pid)) ?? (await this.cuts.get(this.numberOf(pid) ?? 0));
    return server?.lent ?? [];
  }

  private async lendFiles(server: Served, files: readonly string[]): Promise<void> {
    const { lent, link, number } = server;
    const more = lent === undefined ? [] : [...new Set(files)].filter((path) => !lent.includes(path));
    if (lent === undefined || more.length === 0) return;
    const done = link.expect([FRAME.lend], ASK_LIMIT_MS);
    link.send(FRAME.lend, bytesOf(more.map((path) => `path=${path}\0`).join('')));
    await done;
    server.lent = [...lent, ...more];
    const record = this.recordStore.readAll().find((one) => one.number === number);
    if (record !== undefined) this.recordStore.write(number, { ...record, lent: server.lent });
  }

  private isHost(node: number): boolean {
    return this.home.peers.nodes.find(({ id }) => id === node)?.isHost === true;
  }

  /**
   * What `target` needs to know to have the files that are in this room now, for a child that was born there and
   * moves by itself. `nodeNetwork`: it shall have the network of that node; it does if who started it has one's.
   */
  async lend(
    room: string,
    target: number,
    nodeNetwork: boolean,
  ): Promise<Result<{ files: HomeFiles; userName: string }>> {
    const from = await this.findServer(({ id }) => id === room);
    if (from === undefined) return refuse('file-server-gone');
    if (from.user === userText(null) && !this.home.config.rooms.root) return refuse('root-files-withdrawn');
    if (this.isHost(target)) return refuse('files-not-exported-to-untrusted');
    const home = this.home.peers.self.id;
    const files = { ...(await this.describe()), home };
    const userName = toldName(Number.parseInt(from.user));
    if (target === home) return ok({ files, userName });
    const server = await this.serverFor({
      target,
      user: from.user,
      nodeNetwork: nodeNetwork || from.nodeNetwork === true,
    });
    setTimeout(hold(server), LENT_MS).unref();
    const { port, token, networkPort } = server;
    return ok({ files: { ...files, port, token, networkPort }, userName });
  }

  private async serverFor(clients: Clients): Promise<Served> {
    await this.passByOutdated(clients);
    const name = nameOf(clients);
    const found = this.servers.get(name);
    const starting = found ?? this.start(clients);
    if (found === undefined) this.keep(name, starting);
    return starting;
  }

  // Unless somebody is there with whom it has to share memory and locks, the next program sees what is mounted by now.
  private async passByOutdated(clients: Clients): Promise<void> {
    const name = nameOf(clients);
    const starting = this.servers.get(name);
    const server = await starting?.catch(() => undefined);
    if (server === undefined || this.isNeeded(server) || isAsNew(server)) return;
    if (this.servers.get(name) === starting) this.passBy(name, server);
  }

  // Whoever comes now gets another one.
  private passBy(name: string, server: Served): void {
    const starting = this.servers.get(name);
    if (starting === undefined) return;
    this.servers.delete(name);
    this.servers.set(`${name} ${server.number}`, starting);
  }

  private keep(name: string, starting: Promise<Served>): void {
    this.isWanted = true;
    this.servers.set(name, starting);
    const forget = (): void => {
      for (const [key, one] of this.servers) if (one === starting) this.servers.delete(key);
    };
    starting.then((served) => {
      const { link, number } = served;
      this.watchNetwork(served, () => {
        if (this.servers.get(name) === starting) this.passBy(name, served);
      });
      link.on('close', () => {
        forget();
        this.recordStore.remove(number);
      });
      if (link.closed) forget();
    }, forget);
  }

  // Who lives there hears that his connections are reset, and begins new ones by way of the next krg-network, which the
  // host finds at the same port. One that ends again and again is followed by none: `giveUp`.
  private watchNetwork(served: Served, giveUp: () => void): void {
    const sinceMs = performance.now();
    served.network?.on('close', () => {
      if (this.isClosing || served.link.closed) return;
      served.network = undefined;
      if (performance.now() - sinceMs < SETTLED_MS) return giveUp();
      this.startNetwork(served, served.networkPort).then(({ link }) => {
        served.network = link;
        this.watchNetwork(served, giveUp);
      }, giveUp);
    });
  }

  private async startNetwork(
    { target, token, user }: Pick<FileServer, 'target' | 'token' | 'user'>,
    port: number,
  ): ReturnType<typeof startRoomEnd> {
    const id = roomId(token);
    const { nativeSockets } = this.home;
    return startRoomEnd(this.home, 'network-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      strings: [
        ...(await this.placeOf({ token, user }, port)),
        `sockets=${nativeSockets.address('network-sockets', id)}`,
        ...(this.isHost(target) ? ['limited=1'] : []),
      ],
    });
  }

  private async placeOf(
    { token, user }: Pick<FileServer, 'token' | 'user'>,
    port: number,
  ): Promise<string[]> {
    const address = await numeric(this.home.peers.self.address);
    return [`address=${address}`, `port=${port}`, `token=${token}`, `user=${user}`];
  }

  private async start({ target, user, nodeNetwork }: Clients): Promise<Served> {
    const token = randomBytes(TOKEN_BYTES).toString('hex');
    const hidden = await this.hiddenFrom(user);
    const isLimited = this.isHost(target);
    const own = isLimited ? await homeDirectory(Number.parseInt(user)) : undefined;
    const record = {
      ...{ number: ++this.last, target, user, nodeNetwork, mounts: mountsNow(), token, hidden },
      ...(isLimited ? { lent: [] } : {}),
    };
    const id = roomId(token);
    const locks = this.home.nativeSockets.address('room-locks', id);
    const { link, payload } = await startRoomEnd(this.home, 'room-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      strings: [
        ...(await this.placeOf(record, 0)),
        `locks=${locks}`,
        ...hidden.map((path) => `hide=${path}`),
        ...(isLimited ? ['lends=1'] : []),
        ...(own === undefined ? [] : [`home=${own}`]),
      ],
    });
    const hasNetwork = this.home.config.rooms.network && nodeNetwork !== true;
    const network = hasNetwork ? await this.startNetwork(record, 0) : undefined;
    const networkPort = network?.payload.readUInt16LE(0) ?? 0;
    const server = { ...record, port: payload.readUInt16LE(0), networkPort };
    this.recordStore.write(server.number, server);
    const served = this.served(server, link, network?.link);
    await this.lendFiles(served, TEMPORARY);
    return served;
  }

  /**
   * What the program with this PID does to files of this server from now on is told from what came before. It is being saved, or comes
   * there, and does not run before this resolves.
   */
  async mark(number: number | undefined, pid: number): Promise<ServedSince[]> {
    if (number === undefined) return [];
    const server = await this.findServer((one) => one.number === number);
    if (server === undefined) throw new Error('its files are not served any more');
    const mark = (await sendMark(server, pid)) ?? (await sendMark(server, pid));
    if (mark === undefined) throw new Error('its files cannot be marked');
    return [{ server: number, mark }];
  }

  /**
   * Whoever still uses this server on a host that was given up changes no file here any more, and those to which its
   * `programs` appended after they were marked are as long again as then, as `undo` has it. Resolves with how much is
   * left of the one with this `pid`, once. Rejects when it does not end.
   */
  async cut(number: number, programs: readonly MarkedProgram[], pid: number): Promise<number> {
    const cut = this.cuts.get(number) ?? this.cutNow(number, programs);
    this.cuts.set(number, cut);
    cut.catch(() => this.cuts.delete(number));
    const left = (await cut)?.left;
    const count = left?.get(pid) ?? 0;
    left?.delete(pid);
    return count;
  }

  private async cutNow(number: number, programs: readonly MarkedProgram[]): Promise<CutServer | undefined> {
    const server = await this.findServer((one) => one.number === number);
    if (server === undefined) return undefined;
    const left = await undoBy(server, FRAME.cut, programs);
    server.isGivenUp = true; // else its ports are not free for as long as it has connections
    endRoomEnd(server.link);
    if (!server.link.closed) await once(server.link, 'close', { signal: AbortSignal.timeout(ASK_LIMIT_MS) });
    return { left, lent: server.lent ?? [] };
  }

  /**
   * What a program has changed by this server since it was marked is as it was then. Resolves with how much is
   * not, since others have changed it as well. `untilMs`: when it went elsewhere (Unix time), if it did.
   */
  async undo(number: number, program: MarkedProgram, untilMs = Infinity): Promise<number> {
    const server = await this.findServer((one) => one.number === number);
    const until = Buffer.alloc(8, 0xff);
    if (untilMs < Infinity) until.writeBigUInt64LE(BigInt(untilMs));
    if (server === undefined) return 1; // it was killed, and knew
    return (await undoBy(server, FRAME.undo, [program], until)).get(program.pid) ?? 0;
  }

  /** Resolves with what tells whether a program could have this file open to write to, where that server serves it. */
  async judgeWriting(number: number): Promise<(path: string) => boolean> {
    const server = await this.findServer((one) => one.number === number);
    if (server?.lent === undefined) return () => server !== undefined;
    const { lent, user } = server;
    const own = await homeDirectory(Number.parseInt(user));
    return (path) => isLent(path, lent, own);
  }

  /** What no server shows a unit of this user. */
  hidden(user: FileUser | null): Promise<string[]> {
    return this.hiddenFrom(userText(user));
  }

  private async hiddenFrom(user: string): Promise<string[]> {
    const { hidden } = this.home.config.rooms;
    const home = hidden.some(isInHome) ? await homeDirectory(Number.parseInt(user)) : undefined;
    return hidden.flatMap((path) =>
      !isInHome(path) ? path : home === undefined ? [] : join(home, path.slice(1)),
    );
  }

  private served(server: FileServer, link: NativeLink, network: NativeLink | undefined): Served {
    const served: Served = {
      ...server,
      id: idOf(server),
      link,
      network,
      borrowers: 0,
      neededMs: performance.now(),
      isDeserted: false,
      isGivenUp: false,
      lastMark: 0,
    };
    link.on('close', () => {
      if (served.network !== undefined && !this.isClosing) endRoomEnd(served.network, served.isGivenUp);
    });
    return served;
  }

  /** Ends those whose last program ended or came home long ago. Periodic. */
  async endIdle(nowMs: number): Promise<void> {
    await Promise.all([...this.servers].map(([name, starting]) => this.endIfIdle(name, starting, nowMs)));
  }

  private async endIfIdle(name: string, starting: Promise<Served>, nowMs: number): Promise<void> {
    const server = await starting.catch(() => undefined);
    if (server === undefined) return;
    if (this.isNeeded(server)) need(server);
    const idleMs = nowMs - server.neededMs;
    if (idleMs <= SETTLED_MS) return;
    if (!server.isDeserted) await this.lookWhetherLeft(server, idleMs);
    if (!server.isDeserted) return;
    // A disk that was taken out stays in use until it ends.
    if (idleMs <= 1000 * this.home.config.rooms.keep_s && isAsNew(server)) return;
    endRoomEnd(server.link);
    if (this.servers.get(name) === starting) this.servers.delete(name);
  }

  private isNeeded({ borrowers, number }: Served): boolean {
    return borrowers > 0 || this.away().some((unit) => hasServed(unit, number));
  }

  // By children too that outlived who took them there, of whom nothing is known here. A host could say for ever that
  // somebody lives there.
  private async lookWhetherLeft(server: Served, idleMs: number): Promise<void> {
    const { id, target, lent, neededMs } = server;
    const { config, peers } = this.home;
    const reply = lent === undefined ? await peers.ask(target, 'RoomUse', { id }, ASK_LIMIT_MS) : undefined;
    const isUsed = reply?.ok === true ? reply.value.used : undefined;
    if (isUsed === true) need(server);
    if (server.neededMs !== neededMs || this.isNeeded(server)) return; // somebody may have come meanwhile
    server.isDeserted = isUsed === false || lent !== undefined || idleMs > 1000 * config.limits.host_lost_s;
  }

  /** Each resolves when it runs; undefined: it does not come up. */
  all(): Promise<Served | undefined>[] {
    return [...this.servers.values()].map((starting) => starting.catch(() => undefined));
  }

  async findServer(isMeant: (server: Served) => boolean): Promise<Served | undefined> {
    const servers = await Promise.all(this.all());
    return servers.find((server) => server !== undefined && isMeant(server));
  }

  /** The one by which a unit is away. */
  serverOf(pid: number): Promise<Served | undefined> {
    const number = this.numberOf(pid);
    return this.findServer((server) => server.number === number);
  }

  private numberOf(pid: number): number | undefined {
    return this.away().find((unit) => unit.pid === pid)?.fileServer;
  }

  /** What the krg-room of that is called by, also while it is not heard. */
  roomOf(pid: number): string | undefined {
    const number = this.numberOf(pid);
    const record = this.recordStore.readAll().find((one) => one.number === number);
    return record === undefined ? undefined : idOf(record);
  }

  /** The one that a unit will have when its move, which is under way, is made. */
  nextOf(pid: number): Served | undefined {
    return this.next.get(pid);
  }

  /** What their krg-rooms are called by, of those that an earlier agent has left. */
  ids(): string[] {
    return this.recordStore.readAll().map(idOf);
  }

  get count(): number {
    return this.servers.size;
  }

  /** The agent goes; the servers do not, but those that nobody needs. */
  close(): void {
    this.isClosing = true;
    for (const starting of this.servers.values())
      starting.then(
        ({ link, network, isDeserted }) => {
          if (isDeserted) return endRoomEnd(link); // and network with it
          link.close();
          network?.close();
        },
        () => undefined,
      );
  }
}

// Resolves with undefined if it has had a later one, from an agent whose clock was ahead: then this one tells nothing.
async function sendMark(server: Served, pid: number): Promise<number | undefined> {
  const mark = (server.lastMark = Math.max(server.lastMark + 1, Date.now()));
  let last = 0;
  const isTaken = ({ type, payload: answer }: Frame): boolean => {
    if (type === FRAME.mark) last = Number(answer.readBigUInt64LE());
    return last >= mark;
  };
  const taken = server.link.until(isTaken, ASK_LIMIT_MS);
  server.link.send(FRAME.mark, markedProgram({ mark, pid }));
  await taken;
  server.lastMark = Math.max(server.lastMark, last);
  return last === mark ? mark : undefined;
}

// Resolves with how many changes of each are left, by PID.
async function undoBy(
  { link }: Served,
  type: number,
  programs: readonly MarkedProgram[],
  head = Buffer.alloc(0),
): Promise<Map<number, number>> {
  const done = link.expect([type], UNDO_LIMIT_MS);
  link.send(type, Buffer.concat([head, ...programs.map(markedProgram)]));
  const { payload } = await done;
  return new Map(programs.map(({ pid }, index) => [pid, payload.readUInt32LE(4 * index)]));
}

/** As MARK, CUT and UNDO name it. */
export function markedProgram({ mark, pid }: MarkedProgram): Buffer {
  const bytes = Buffer.alloc(12);
  bytes.writeBigUInt64LE(BigInt(mark));
  bytes.writeUInt32LE(pid, 8);
  return bytes;
}

// Whether it has its files from this server, or could have to be begun again as it was when it had.
function hasServed({ fileServer, saved }: Pick<HomeRecord, 'fileServer' | 'saved'>, number: number): boolean {
  return fileServer === number || saved?.served.some(({ server }) => server === number) === true;
}

// Addresses are for ever: a number may come again after the records are gone, a token does not.
function idOf({ token }: Pick<FileServer, 'token'>): string {
  return roomId(token);
}

/** Names a room and its server in addresses, without telling the token. */
export function roomId(token: string): string {
  return createHash('sha256').update(token).digest('hex').slice(0, 16);
}

// Those that others can reach as well, and so programs may tell each other.
function ownAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0).map(({ address }) => address);
}

function isInHome(path: string): boolean {
  return path.startsWith('~');
}

// It does not end until what is returned is called.
function hold(server: Served): () => void {
  server.borrowers++;
  need(server);
  return () => {
    server.borrowers--;
    need(server);
  };
}

function need(server: Served): void {
  Object.assign(server, { neededMs: performance.now(), isDeserted: false });
}

function clientsOf({ target, user, nodeNetwork }: Borrower): Clients {
  return { target, user: userText(user), nodeNetwork };
}

function nameOf({ target, user, nodeNetwork }: Clients): string {
  return `${target} ${user} ${nodeNetwork === true ? 'node' : 'home'}`;
}

function mountsNow(): string {
  return createHash('sha256')
    .update(JSON.stringify(visibleMounts(readMounts('self'))))
    .digest('base64');
}

// What a host was lent for one program is not there for the next.
function isAsNew({ lent, mounts }: FileServer): boolean {
  return lent === undefined && mounts === mountsNow();
}

function userText(user: FileUser | null): string {
  return user === null ? '0:0:' : `${user.uid}:${user.gid}:${user.groups.join(',')}`;
}
