// A room by hand, without agents: both krg-room on this machine, a wire between them that can be cut, and
// programs in the room.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { FRAME } from '../../agent/native/frames';
import { NativeLink } from '../../agent/native/native-link';
import { eventually } from './eventually';

const TREE = join(__dirname, '../..').replace(/\/dist$/, ''); // the bench runs it from there
const NATIVE = join(TREE, 'native/build');
export const VICTIMS = join(TREE, 'test/victims/room');
export const PYTHON = '/usr/bin/python3'; // in the room as well, where PATH leads elsewhere
const ENVIRONMENT = { PATH: '/usr/bin:/bin' };
const ADDRESS_BYTES = 107;
const FRAME_LIMIT_MS = 30_000;

export const strings = (...pairs: string[]): Buffer => Buffer.from(pairs.map((pair) => `${pair}\0`).join(''));

/** One end of a room's files (krg-room) or network (krg-network), and a connection to it as an agent has one. */
export class RoomEnd {
  private constructor(
    private readonly kind: string,
    private readonly id: string,
    private readonly address: string,
    public link: NativeLink,
  ) {}

  static async start(kind: 'home' | 'host', name: 'krg-room' | 'krg-network' = 'krg-room'): Promise<RoomEnd> {
    const id = randomBytes(8).toString('hex');
    const address = `${name}-${kind}-${id}`.padEnd(ADDRESS_BYTES, '.');
    const env = { KRG_ADDRESS: address, PATH: process.env['PATH'] };
    const program = spawn(join(NATIVE, name), [kind, id], { stdio: 'inherit', env });
    const [code] = (await once(program, 'exit')) as [number];
    if (code !== 0) throw new Error(`${name} ${kind} exited with ${code}`);
    return new RoomEnd(kind, id, address, await dial(address));
  }

  /** Another agent takes the place of the last one. */
  async reconnect(): Promise<void> {
    this.link = await dial(this.address);
  }

  /** Payload of the next frame of this type. */
  async hear(type: number): Promise<Buffer> {
    const frame = await this.link.expect([type, FRAME.broke], FRAME_LIMIT_MS);
    if (frame.type !== type) throw new Error(`krg-room ${this.kind}: ${frame.payload.toString()}`);
    return frame.payload;
  }

  async ask(type: number, payload?: Buffer, answer = type): Promise<Buffer> {
    const heard = this.hear(answer);
    this.link.send(type, payload);
    return heard;
  }

  /** Its processes. */
  pids(): string[] {
    return readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .filter((pid) => readProc(pid, 'cmdline').endsWith(`\0${this.kind}\0${this.id}\0`));
  }

  /** The worker has threads, its keeper has none. */
  private workers(): string[] {
    return this.pids().filter((pid) => !/^Threads:\t1$/m.test(readProc(pid, 'status')));
  }

  killWorker(): void {
    for (const pid of this.workers()) process.kill(Number(pid), 'SIGKILL');
  }

  /** All at once but for `kept`, so that nobody follows. */
  kill(kept: number): void {
    for (const pid of this.pids().map(Number)) if (pid !== kept) process.kill(pid, 'SIGKILL');
  }

  /** What its worker, or its only process, holds of the machine's memory. */
  memoryMib(): number {
    const [pid = ''] = [...this.workers(), ...this.pids()];
    return Number(/^VmRSS:\s*(\d+)/m.exec(readProc(pid, 'status'))?.[1]) / 1024;
  }

  async end(): Promise<void> {
    if (this.link.closed) return;
    const closed = once(this.link, 'close');
    this.link.send(FRAME.end);
    await closed;
  }
}

function dial(address: string): Promise<NativeLink> {
  const connected = async (): Promise<Socket | undefined> => {
    const socket = connect(`\0${address}`);
    return once(socket, 'connect').then(
      () => socket,
      () => undefined,
    );
  };
  return eventually(connected, (socket) => socket !== undefined).then(
    (socket) => new NativeLink(socket as Socket),
  );
}

function readProc(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return ''; // it has ended
  }
}

/** Passes connections on to a port, until it is cut. */
export class Wire {
  private readonly ends = new Set<Socket>();
  private whole = true;

  private constructor(
    private readonly server: Server,
    target: number,
  ) {
    server.on('connection', (near) => {
      if (!this.whole) return void near.destroy();
      const far = connect(target, '127.0.0.1');
      for (const [from, to] of [
        [near, far],
        [far, near],
      ] as const) {
        this.ends.add(from);
        from.setNoDelay(true);
        from.on('error', () => undefined).on('close', () => this.ends.delete(from) && to.destroy());
        from.pipe(to);
      }
    });
  }

  static async to(target: number): Promise<Wire> {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    return new Wire(server, target);
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** Bytes on the way are lost. `whole`: the next connection is let through. */
  cut(whole: boolean): void {
    this.whole = whole;
    for (const end of this.ends) end.destroy();
  }

  mend(): void {
    this.whole = true;
  }

  close(): void {
    this.server.close();
    this.cut(false);
  }
}

interface Wishes {
  readonly uid: number;
  readonly hide?: readonly string[];
  /** The home directory of a user of whose files only some are lent. */
  readonly lendsIn?: string;
  /** How many files whoever starts the home's end may have open. */
  readonly openFiles?: number;
}

/** A home's end that listens, and what whoever comes in must know. */
export async function startHome({
  uid,
  hide = [],
  lendsIn,
  openFiles,
}: Wishes): Promise<{ home: RoomEnd; port: number; token: Buffer }> {
  const home = await RoomEnd.start('home');
  if (openFiles !== undefined)
    for (const pid of home.pids())
      execFileSync('prlimit', ['--pid', pid, `--nofile=${openFiles}:${openFiles}`]);
  const token = randomBytes(32);
  const order = ['address=127.0.0.1', `token=${token.toString('hex')}`, `user=${uid}:${uid}:${uid}`];
  const listening = await home.ask(
    FRAME.listen,
    strings(
      ...order,
      ...hide.map((path) => `hide=${path}`),
      ...(lendsIn === undefined ? [] : ['lends=1', `home=${lendsIn}`]),
    ),
    FRAME.listening,
  );
  return { home, port: listening.readUInt16LE(), token };
}

export class Room {
  private constructor(
    readonly uid: number,
    readonly home: RoomEnd,
    readonly host: RoomEnd,
    readonly wire: Wire,
    readonly holder: number,
  ) {}

  static async open(wishes: Wishes): Promise<Room> {
    const { home, port, token } = await startHome(wishes);
    const [host, wire] = await Promise.all([RoomEnd.start('host'), Wire.to(port)]);
    const order = ['host=127.0.0.1', `port=${wire.port}`, `token=${token.toString('hex')}`, 'name=elsewhere'];
    const room = await host.ask(
      FRAME.connect,
      strings(...order, `user=${wishes.uid}:${wishes.uid}`),
      FRAME.room,
    );
    return new Room(wishes.uid, home, host, wire, room.readUInt32LE());
  }

  /** Starts a command in the room; `directory` is its descriptor 3, as the home has it; `cgroup`: the directory of its own. */
  start(command: readonly string[], { uid = this.uid, directory = '/', cgroup = '' } = {}): ChildProcess {
    const ids = [this.holder, uid, uid].map(String);
    const fd = openSync(directory, 'r');
    const program = spawn(PYTHON, [join(VICTIMS, 'enter.py'), ...ids, ...command], {
      stdio: ['pipe', 'pipe', 'pipe', fd],
      cwd: '/',
      env: cgroup === '' ? ENVIRONMENT : { ...ENVIRONMENT, CGROUP: cgroup },
    });
    closeSync(fd);
    return program;
  }

  /** What one of test/victims/room prints there. */
  run(script: string, ...words: string[]): Promise<string> {
    return output(this.start([PYTHON, join(VICTIMS, script), ...words], { directory: words[0] }));
  }

  async close(): Promise<void> {
    this.wire.close();
    await Promise.all([this.host.end(), this.home.end()]);
  }
}

/** Starts a command outside, as that user. */
export function runAs(uid: number, [program = '', ...words]: readonly string[]): ChildProcess {
  return spawn(program, words, { uid, gid: uid, stdio: 'pipe', cwd: '/', env: ENVIRONMENT });
}

/** What one of test/victims/room prints outside. */
export function runOutside(uid: number, script: string, ...words: string[]): Promise<string> {
  return output(runAs(uid, [PYTHON, join(VICTIMS, script), ...words]));
}

/** All that a program prints, errors included. */
export async function output(program: ChildProcess): Promise<string> {
  let text = '';
  for (const stream of [program.stdout, program.stderr])
    stream?.on('data', (chunk) => (text += String(chunk)));
  await once(program, 'close');
  return text;
}
