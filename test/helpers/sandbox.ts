// A room by hand, without agents: both krg-homefs on this machine, a wire between them that can be cut, and
// programs in the room.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { FRAME } from '../../agent/platform/native/frames';
import { NativeLink } from '../../agent/platform/native/native-link';
import { eventually } from './eventually';

const REPO_ROOT = join(__dirname, '../..').replace(/\/dist$/, ''); // the bench runs it from there
const NATIVE = join(REPO_ROOT, 'native/build');
export const HOMEFS_FIXTURES = join(REPO_ROOT, 'test/fixtures/homefs');
export const PYTHON = '/usr/bin/python3'; // in the room as well, where PATH leads elsewhere
const ENVIRONMENT = { PATH: '/usr/bin:/bin' };
const ADDRESS_BYTES = 107;
const FRAME_TIMEOUT_MS = 30_000;

export const encodeStrings = (...pairs: string[]): Buffer =>
  Buffer.from(pairs.map((pair) => `${pair}\0`).join(''));

/** One end of a room's files (krg-homefs) or network (krg-netproxy), and a connection to it as an agent has one. */
export class SandboxEndpoint {
  private constructor(
    private readonly kind: string,
    private readonly id: string,
    private readonly address: string,
    public link: NativeLink,
  ) {}

  static async start(
    kind: 'home' | 'remote',
    name: 'krg-homefs' | 'krg-netproxy' = 'krg-homefs',
  ): Promise<SandboxEndpoint> {
    const id = randomBytes(8).toString('hex');
    const address = `${name}-${kind}-${id}`.padEnd(ADDRESS_BYTES, '.');
    const env = { KRG_ADDRESS: address, PATH: process.env['PATH'] };
    const program = spawn(join(NATIVE, name), [kind, id], { stdio: 'inherit', env });
    const [code] = (await once(program, 'exit')) as [number];
    if (code !== 0) throw new Error(`${name} ${kind} exited with ${code}`);
    return new SandboxEndpoint(kind, id, address, await dial(address));
  }

  /** Another agent takes the place of the last one. */
  async reconnect(): Promise<void> {
    this.link = await dial(this.address);
  }

  /** Payload of the next frame of this type. */
  async receive(type: number): Promise<Buffer> {
    const frame = await this.link.expect([type, FRAME.fatal], FRAME_TIMEOUT_MS);
    if (frame.type !== type) throw new Error(`krg-homefs ${this.kind}: ${frame.payload.toString()}`);
    return frame.payload;
  }

  async request(type: number, payload?: Buffer, replyType = type): Promise<Buffer> {
    const reply = this.receive(replyType);
    this.link.send(type, payload);
    return reply;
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
  kill(sparedPid: number): void {
    for (const pid of this.pids().map(Number)) if (pid !== sparedPid) process.kill(pid, 'SIGKILL');
  }

  /** What its worker, or its only process, holds of the machine's memory. */
  memoryMib(): number {
    const [pid = ''] = [...this.workers(), ...this.pids()];
    return Number(/^VmRSS:\s*(\d+)/m.exec(readProc(pid, 'status'))?.[1]) / 1024;
  }

  async end(): Promise<void> {
    if (this.link.closed) return;
    const closed = once(this.link, 'close');
    this.link.send(FRAME.shutdown);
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
export class TcpProxy {
  private readonly sockets = new Set<Socket>();
  private isUp = true;

  private constructor(
    private readonly server: Server,
    target: number,
  ) {
    server.on('connection', (client) => {
      if (!this.isUp) return void client.destroy();
      const upstream = connect(target, '127.0.0.1');
      for (const [from, to] of [
        [client, upstream],
        [upstream, client],
      ] as const) {
        this.sockets.add(from);
        from.setNoDelay(true);
        from.on('error', () => undefined).on('close', () => this.sockets.delete(from) && to.destroy());
        from.pipe(to);
      }
    });
  }

  static async to(target: number): Promise<TcpProxy> {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    return new TcpProxy(server, target);
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** Bytes on the way are lost. `whole`: the next connection is let through. */
  disconnect(isUp: boolean): void {
    this.isUp = isUp;
    for (const end of this.sockets) end.destroy();
  }

  restore(): void {
    this.isUp = true;
  }

  close(): void {
    this.server.close();
    this.disconnect(false);
  }
}

interface SandboxOptions {
  readonly uid: number;
  readonly hide?: readonly string[];
  /** The home directory of a user of whose files only some are lent. */
  readonly exportHome?: string;
  /** How many files whoever starts the home's end may have open. */
  readonly openFiles?: number;
}

/** A home's end that listens, and what whoever comes in must know. */
export async function startHome({
  uid,
  hide = [],
  exportHome,
  openFiles,
}: SandboxOptions): Promise<{ home: SandboxEndpoint; port: number; token: Buffer }> {
  const home = await SandboxEndpoint.start('home');
  if (openFiles !== undefined)
    for (const pid of home.pids())
      execFileSync('prlimit', ['--pid', pid, `--nofile=${openFiles}:${openFiles}`]);
  const token = randomBytes(32);
  const settings = ['address=127.0.0.1', `token=${token.toString('hex')}`, `user=${uid}:${uid}:${uid}`];
  const listening = await home.request(
    FRAME.listen,
    encodeStrings(
      ...settings,
      ...hide.map((path) => `hide=${path}`),
      ...(exportHome === undefined ? [] : ['exports_only=1', `home=${exportHome}`]),
    ),
    FRAME.listening,
  );
  return { home, port: listening.readUInt16LE(), token };
}

export class Sandbox {
  private constructor(
    readonly uid: number,
    readonly home: SandboxEndpoint,
    readonly remote: SandboxEndpoint,
    readonly proxy: TcpProxy,
    readonly holderPid: number,
  ) {}

  static async open(options: SandboxOptions): Promise<Sandbox> {
    const { home, port, token } = await startHome(options);
    const [remote, proxy] = await Promise.all([SandboxEndpoint.start('remote'), TcpProxy.to(port)]);
    const settings = [
      'host=127.0.0.1',
      `port=${proxy.port}`,
      `token=${token.toString('hex')}`,
      'name=elsewhere',
    ];
    const reply = await remote.request(
      FRAME.connect,
      encodeStrings(...settings, `user=${options.uid}:${options.uid}`),
      FRAME.sandbox,
    );
    return new Sandbox(options.uid, home, remote, proxy, reply.readUInt32LE());
  }

  /** Starts a command in the room; `directory` is its descriptor 3, as the home has it; `cgroup`: the directory of its own. */
  start(command: readonly string[], { uid = this.uid, directory = '/', cgroup = '' } = {}): ChildProcess {
    const ids = [this.holderPid, uid, uid].map(String);
    const fd = openSync(directory, 'r');
    const program = spawn(PYTHON, [join(HOMEFS_FIXTURES, 'enter.py'), ...ids, ...command], {
      stdio: ['pipe', 'pipe', 'pipe', fd],
      cwd: '/',
      env: cgroup === '' ? ENVIRONMENT : { ...ENVIRONMENT, CGROUP: cgroup },
    });
    closeSync(fd);
    return program;
  }

  /** What one of test/fixtures/homefs prints there. */
  run(script: string, ...args: string[]): Promise<string> {
    return collectOutput(
      this.start([PYTHON, join(HOMEFS_FIXTURES, script), ...args], { directory: args[0] }),
    );
  }

  async close(): Promise<void> {
    this.proxy.close();
    await Promise.all([this.remote.end(), this.home.end()]);
  }
}

/** Starts a command outside, as that user. */
export function runAs(uid: number, [program = '', ...args]: readonly string[]): ChildProcess {
  return spawn(program, args, { uid, gid: uid, stdio: 'pipe', cwd: '/', env: ENVIRONMENT });
}

/** What one of test/fixtures/homefs prints outside. */
export function runOutside(uid: number, script: string, ...args: string[]): Promise<string> {
  return collectOutput(runAs(uid, [PYTHON, join(HOMEFS_FIXTURES, script), ...args]));
}

/** All that a program prints, errors included. */
export async function collectOutput(program: ChildProcess): Promise<string> {
  let text = '';
  for (const stream of [program.stdout, program.stderr])
    stream?.on('data', (chunk) => (text += String(chunk)));
  await once(program, 'close');
  return text;
}
