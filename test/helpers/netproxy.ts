// Test harness for krg-netproxy, the relay that gives a process on a remote node the network of its home
// node. The harness takes the place of the agents, and runs both ends of each proxy on this machine. Tests
// can hand sockets from one proxied network to the next. A real migration moves the process with CRIU; here,
// a new Python process takes over the socket in each network.
import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { encodeControl, type HandedSocket, type RestoredSocket } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort } from './cluster-port';
import { loopback, SandboxEndpoint } from './sandbox';
import { rootProcess, runUserFiles } from './user-files';
import { readStat } from '../../agent/platform/linux/proc/proc';

export const UID = 1234; // assumed to be unused on this machine
export const TREE_PID = 4242;

/** Returns the argument that names one of root's processes as the holder of a sandbox. */
export const holderOf = ({ pid = 0 }: { readonly pid?: number | undefined }): string =>
  `${pid}@${readStat(pid)?.startTicks}/0`;

/**
 * A network namespace that is connected to this machine's network through both ends of krg-netproxy, as a
 * sandbox on a remote node would be. The `holder` process keeps the namespace alive.
 */
export class ProxiedNetwork {
  private constructor(
    readonly home: SandboxEndpoint,
    readonly remote: SandboxEndpoint,
    readonly holder: ChildProcess,
    readonly homeSockets: string,
    readonly remoteSockets: string,
  ) {}

  static async open(): Promise<ProxiedNetwork> {
    const token = randomBytes(32);
    const [homeSockets, remoteSockets] = ['home', 'remote'].map((end) =>
      `krg-test-${end}-${randomBytes(8).toString('hex')}`.padEnd(107, '.'),
    ) as [string, string];
    const home = await SandboxEndpoint.start('home', 'krg-netproxy');
    const { port, endpoints } = await clusterPort();
    const listen = encodeControl('NetproxyListen', {
      transport: { endpoints, token },
      user: { uid: UID, gid: UID },
      sockets: homeSockets,
    });
    await home.request(FRAME.listen, listen, FRAME.listening);
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep infinity']);
    await once(holder.stdout ?? holder, 'data');
    const remote = await SandboxEndpoint.start('remote', 'krg-netproxy');
    const linked = remote.receive(FRAME.connected);
    const connect = encodeControl('NetproxyConnect', {
      transport: { address: loopback(port), token },
      sandboxHolder: holderOf(holder),
      sockets: remoteSockets,
    });
    await remote.request(FRAME.connect, connect, FRAME.sandbox);
    await linked;
    return new ProxiedNetwork(home, remote, holder, homeSockets, remoteSockets);
  }

  /**
   * Reports the outcome of a migration to the home end, as the home node's agent would. `hasArrived` is true
   * if the process tree now runs in this network.
   */
  settle(hasArrived: boolean, treePid = TREE_PID): void {
    const arrival = hasArrived ? 'ARRIVED' : 'NOT_ARRIVED';
    this.home.link.send(FRAME.migrationEnd, encodeControl('MigrationEnd', { arrival, pids: [treePid] }));
  }

  /**
   * Shuts down both ends. The ends first wait for half-closed connections, for at most a minute, as the
   * kernel does.
   */
  async close(): Promise<void> {
    await Promise.all([this.remote.end(), this.home.end()]);
    this.holder.kill('SIGKILL');
  }
}

/** A Python process that evaluates one line of code at a time, and replies with one line. */
export class Program {
  private buffered = '';
  private constructor(readonly process: ChildProcess) {
    process.stdout?.on('data', (data: Buffer) => (this.buffered += String(data)));
  }

  static async start(network?: Pick<ProxiedNetwork, 'holder'>): Promise<Program> {
    const loop = `
import socket, sys, hashlib, os
for line in sys.stdin:
    try: print(eval(line), flush=True)
    except SyntaxError: exec(line); print('done', flush=True)
    except OSError as error: print(error.strerror, flush=True)`;
    const python = ['/usr/bin/python3', '-c', loop];
    const user = ['setpriv', '--reuid', String(UID), '--regid', String(UID), '--clear-groups'];
    const enter = network === undefined ? [] : ['nsenter', '--target', String(network.holder.pid), '--net'];
    const [name = '', ...rest] = [...enter, ...user, ...python];
    const program = new Program(spawn(name, rest, { cwd: '/', stdio: ['pipe', 'pipe', 'inherit'] }));
    await program.evaluate('1');
    return program;
  }

  async evaluate(line: string): Promise<string> {
    this.process.stdin?.write(`${line}\n`);
    while (!this.buffered.includes('\n')) await once(this.process.stdout ?? this.process, 'data');
    const [answer = ''] = this.buffered.split('\n');
    this.buffered = this.buffered.slice(answer.length + 1);
    return answer;
  }

  get pid(): string {
    return String(this.process.pid);
  }

  end(): void {
    this.process.kill('SIGKILL');
  }
}

/**
 * A Program with a TCP connection in its Python variable `it`. `addresses` holds the local and the remote
 * address in the format of krg-user-files. `peerSocket` is the other end of the connection, in the test
 * process.
 */
export interface ConnectedProgram {
  readonly program: Program;
  readonly addresses: readonly string[];
  readonly peerSocket: Socket;
}

/** Starts a Program on the machine's own network, with a TCP connection to a server in the test process. */
export async function startConnected(address = '127.0.0.1'): Promise<ConnectedProgram> {
  const server = createServer({ allowHalfOpen: true }).listen(0, address);
  await once(server, 'listening');
  const accepted = once(server, 'connection') as Promise<[Socket]>;
  const { port } = server.address() as AddressInfo;
  const program = await Program.start();
  await program.evaluate(`it = socket.create_connection(('${address}', ${port}))`);
  const [peerSocket] = await accepted;
  server.close();
  const host = address.includes(':') ? `[${address}]` : address;
  return {
    program,
    addresses: [`${host}:${await program.evaluate('it.getsockname()[1]')}`, `${host}:${port}`],
    peerSocket,
  };
}

/** Names a socket of one of root's programs for krg-user-files. */
export const socketOf = ({ pid }: Pick<Program, 'pid'>, fd: string): HandedSocket => ({
  descriptor: { process: rootProcess(Number(pid)), fd: Number(fd) },
});

/** Connects the new socket `it` of a program in `network` to the connection with the given addresses. */
export async function reconnectSocket(
  program: Program,
  network: ProxiedNetwork,
  [local = '', remote = '']: readonly string[],
  kind: RestoredSocket['kind'] = 'OPEN_CONNECTION',
): Promise<void> {
  const { descriptor } = socketOf(program, await program.evaluate('it.fileno()'));
  const sockets = [{ descriptor, kind, local, remote }];
  await runUserFiles('connect', { sandboxHolder: rootProcess(network.holder.pid), sockets });
}

/**
 * Hands the program's socket `it` to the home end of `network`, which keeps the real connection open while
 * the program runs in that network.
 */
export const shareSocket = async (program: Program, network: ProxiedNetwork): Promise<unknown> =>
  runUserFiles('hand-over-local', {
    to: network.homeSockets,
    treePid: TREE_PID,
    sockets: [socketOf(program, await program.evaluate('it.fileno()'))],
  });
/**
 * Detaches the program's socket `it` from the network `from`, so that a program elsewhere can take over the
 * connection. If `to` is given, passes the connection on to that network.
 */
export const detachSocket = async (
  program: Program,
  from: ProxiedNetwork,
  to?: ProxiedNetwork,
): Promise<void> => {
  const socket = socketOf(program, await program.evaluate('it.fileno()'));
  await runUserFiles('hand-over-remote', { to: from.remoteSockets, treePid: TREE_PID, sockets: [socket] });
  if (to !== undefined)
    await runUserFiles('forward', { from: from.homeSockets, to: to.homeSockets, treePid: TREE_PID });
};

/**
 * Starts a new Program in `network` that takes over the connection `it` of `previous`, and kills `previous`.
 * Resolves after `previous` has exited. Until then, the old socket occupies the connection's addresses, and a
 * migration back to the old network would fail with EADDRNOTAVAIL.
 */
export async function takeOverSocket(
  previous: Program,
  network: ProxiedNetwork,
  addresses: readonly string[],
  kind?: RestoredSocket['kind'],
): Promise<Program> {
  const next = await Program.start(network);
  const family = addresses[0]?.startsWith('[') === true ? 'AF_INET6' : 'AF_INET';
  await next.evaluate(
    `it = socket.socket(socket.${family}); it.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)`,
  );
  await reconnectSocket(next, network, addresses, kind);
  previous.end();
  await once(previous.process, 'exit');
  return next;
}
