// Test harness for krg-homefs, the FUSE file system that serves a home node's files to a sandbox (the
// namespaces in which a migrated process runs on a remote node). The harness takes the place of the agents.
// It runs both ends of krg-homefs on this machine, connects the ends through a TCP proxy that tests can
// interrupt, and runs programs inside the sandbox.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { decodeControl, encodeControl, type NodeAddress } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeLink } from '../../agent/platform/native/native-link';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { clusterPort } from './cluster-port';
import { eventually } from './eventually';

// Strip a trailing /dist, because the benchmarks load the compiled copy of this file from dist/.
const REPO_ROOT = join(__dirname, '../..').replace(/\/dist$/, '');
export const NATIVE = join(REPO_ROOT, 'native/build');
export const HOMEFS_FIXTURES = join(REPO_ROOT, 'test/fixtures/homefs');
export const PYTHON = '/usr/bin/python3'; // an absolute path, because PATH is different inside the sandbox
const ENVIRONMENT = { PATH: '/usr/bin:/bin' };
const ADDRESS_BYTES = 107;
const FRAME_TIMEOUT_MS = 30_000;

/** Returns the address of a port on this machine. */
export const loopback = (port: number): NodeAddress => ({ host: '127.0.0.1', port });

/**
 * The home end or the remote end of krg-homefs or krg-netproxy, with a control connection like the one that
 * an agent holds.
 */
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
    commandPrefix: readonly string[] = [],
  ): Promise<SandboxEndpoint> {
    const id = randomBytes(8).toString('hex');
    const address = `${name}-${kind}-${id}`.padEnd(ADDRESS_BYTES, '.');
    const env = { KRG_ADDRESS: address, PATH: process.env['PATH'] };
    const [command = '', ...args] = [...commandPrefix, join(NATIVE, name), kind, id];
    const program = spawn(command, args, { stdio: 'inherit', env });
    const [code] = (await once(program, 'exit')) as [number];
    if (code !== 0) throw new Error(`${name} ${kind} exited with ${code}`);
    return new SandboxEndpoint(kind, id, address, await dial(address));
  }

  /** Opens a new control connection, as a restarted agent would. */
  async reconnect(): Promise<void> {
    this.link = await dial(this.address);
  }

  /**
   * Waits for the next frame of `type` and returns its payload. Rejects if the program reports a fatal error.
   */
  async receive(type: number): Promise<Buffer> {
    const frame = await this.link.expect([type, FRAME.fatal], FRAME_TIMEOUT_MS);
    if (frame.type !== type)
      throw new Error(`krg-homefs ${this.kind}: ${decodeControl('Failure', frame.payload).reason}`);
    return frame.payload;
  }

  async request(type: number, payload?: Buffer, replyType = type): Promise<Buffer> {
    const reply = this.receive(replyType);
    this.link.send(type, payload);
    return reply;
  }

  /** Returns the PIDs of all processes that belong to this end, or only of those that run as `uid`. */
  pids(uid?: number): string[] {
    return readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .filter((pid) => readProc(pid, 'cmdline').endsWith(`\0${this.kind}\0${this.id}\0`))
      .filter((pid) => uid === undefined || readProc(pid, 'status').includes(`\nUid:\t${uid}\t`));
  }

  /** Returns the worker's PID. The worker is multithreaded, whereas its supervisor has a single thread. */
  private workers(): string[] {
    return this.pids().filter((pid) => !/^Threads:\t1$/m.test(readProc(pid, 'status')));
  }

  killWorker(): void {
    for (const pid of this.workers()) killUnlessGone(Number(pid));
  }

  /**
   * Kills all processes of this end except `sparedPid`. The supervisor dies too, so the worker is not
   * restarted.
   */
  kill(sparedPid: number): void {
    for (const pid of this.pids().map(Number)) if (pid !== sparedPid) killUnlessGone(pid);
  }

  /** Returns the RSS in MiB of the worker, or of the only process if this end has no separate worker. */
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

/** Connects to a helper's abstract address with the credentials that the helper requires. */
export function connectAsAgent(address: string): Socket {
  const gid = process.getegid?.() ?? 0;
  process.setegid?.(CONTROL_GID);
  try {
    return connect(`\0${address}`); // calls connect(2) synchronously
  } finally {
    process.setegid?.(gid);
  }
}

function dial(address: string): Promise<NativeLink> {
  const connected = async (): Promise<Socket | undefined> => {
    const socket = connectAsAgent(address);
    return once(socket, 'connect').then(
      () => socket,
      () => undefined,
    );
  };
  return eventually(connected, (socket) => socket !== undefined).then(
    (socket) => new NativeLink(socket as Socket),
  );
}

// A listed process may have exited by now, as a result of an earlier kill.
function killUnlessGone(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

function readProc(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return ''; // the process has exited
  }
}

/** A TCP proxy to a local port. Tests use the proxy to simulate network outages. */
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

  /**
   * Drops all connections, and with them any data in transit. New connections succeed if `isUp` is true;
   * otherwise they are dropped until restore() is called.
   */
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
  /** The abstract address on which the server accepts requests for barriers. */
  readonly barrier?: string;
  /** A new directory in which the server keeps its undo log. */
  readonly undoDirectory?: string;
  readonly uid: number;
  readonly hide?: readonly string[];
  /** The limit on open files (RLIMIT_NOFILE) with which the home end begins. */
  readonly openFiles?: number;
}

/** A home end of krg-homefs, its TCP port, and the token that a client needs to authenticate. */
export interface StartedHome {
  readonly home: SandboxEndpoint;
  readonly port: number;
  readonly token: Buffer;
}

/** Starts the home end of krg-homefs. */
export async function startHome({
  uid,
  hide = [],
  openFiles,
  barrier,
  undoDirectory,
}: SandboxOptions): Promise<StartedHome> {
  const home = await SandboxEndpoint.start('home');
  if (openFiles !== undefined)
    for (const pid of home.pids())
      execFileSync('prlimit', ['--pid', pid, `--nofile=${openFiles}:${openFiles}`]);
  const token = randomBytes(32);
  const { port, endpoints } = await clusterPort();
  const user = { uid, gid: uid, groups: [uid] };
  const locks = `krg-test-locks-${randomBytes(8).toString('hex')}`;
  await home.request(
    FRAME.listen,
    encodeControl('HomefsListen', {
      transport: { endpoints, token },
      user,
      hiddenPaths: hide,
      locks,
      barrier,
      undoDirectory,
    }),
    FRAME.listening,
  );
  return { home, port, token };
}

/**
 * A sandbox that is connected to its home end. `holderPid` is the process that keeps the sandbox's namespaces
 * alive.
 */
export class Sandbox {
  private constructor(
    readonly uid: number,
    readonly home: SandboxEndpoint,
    readonly remote: SandboxEndpoint,
    readonly proxy: TcpProxy,
    readonly holderPid: number,
    readonly holderStartTicks: number,
  ) {}

  /** `remotePrefix` is a command that starts the remote end, and `sharedPaths` bypass the file server. */
  static async open({
    remotePrefix,
    sharedPaths,
    ...options
  }: SandboxOptions & { remotePrefix?: string[]; sharedPaths?: string[] }): Promise<Sandbox> {
    const { home, port, token } = await startHome(options);
    const [remote, proxy] = await Promise.all([
      SandboxEndpoint.start('remote', 'krg-homefs', remotePrefix),
      TcpProxy.to(port),
    ]);
    const reply = await remote.request(
      FRAME.connect,
      encodeControl('HomefsConnect', {
        transport: { address: loopback(proxy.port), token },
        user: { uid: options.uid, gid: options.uid },
        name: 'elsewhere',
        sharedPaths,
      }),
      FRAME.sandbox,
    );
    const { holderPid, holderStartTicks } = decodeControl('SandboxReady', reply);
    return new Sandbox(options.uid, home, remote, proxy, holderPid, holderStartTicks);
  }

  /**
   * Starts a command inside the sandbox. The command receives `directory` as file descriptor 3, opened
   * outside the sandbox, for direct access to the home's files. If `cgroup` (a cgroup directory) is given,
   * the command runs in that cgroup.
   */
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

  /** Runs a Python script from test/fixtures/homefs inside the sandbox, and returns the output. */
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

/** Starts a command outside the sandbox, as the user `uid`. */
export function runAs(uid: number, [program = '', ...args]: readonly string[]): ChildProcess {
  return spawn(program, args, { uid, gid: uid, stdio: 'pipe', cwd: '/', env: ENVIRONMENT });
}

/** Runs a Python script from test/fixtures/homefs outside the sandbox, and returns the output. */
export function runOutside(uid: number, script: string, ...args: string[]): Promise<string> {
  return collectOutput(runAs(uid, [PYTHON, join(HOMEFS_FIXTURES, script), ...args]));
}

/** Waits for a program to exit, and returns its stdout and stderr combined. */
export async function collectOutput(program: ChildProcess): Promise<string> {
  let text = '';
  for (const stream of [program.stdout, program.stderr])
    stream?.on('data', (chunk) => (text += String(chunk)));
  await once(program, 'close');
  return text;
}
