// Tests krg-netproxy, which relays a migrated process's sockets through its home node, under adverse
// conditions: full buffers, a reset by the peer, a migration that is refused halfway, and a malicious remote
// node.
//
// No agent or CRIU is involved. A migration is simulated by handing the sockets to a new Python process in
// another network namespace (see test/helpers/netproxy.ts).
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, chownSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { constants } from 'node:os';
import { basename } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { createServer as createTlsServer, type TLSSocket } from 'node:tls';
import { encodeControl, type HandedSocket } from '../../agent/platform/wire/control';
import { attempt } from '../../agent/platform/linux/proc/proc';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort, PREAMBLE_BYTES } from '../helpers/cluster-port';
import {
  startConnected,
  takeOverSocket,
  detachSocket,
  holderOf,
  shareSocket,
  ProxiedNetwork,
  Program,
  UID,
  TREE_PID,
  type ConnectedProgram,
  socketOf,
} from '../helpers/netproxy';
import { runUserFiles } from '../helpers/user-files';
import { eventually } from '../helpers/eventually';
import {
  loopbackEndpoints,
  serviceEndpoints,
  MESSAGE,
  RawNetwork,
  encodeUint64,
} from '../helpers/raw-network';
import { loopback, SandboxEndpoint } from '../helpers/sandbox';
import { withTun } from '../helpers/tun';

let nodes: [ProxiedNetwork, ProxiedNetwork];
beforeAll(async () => {
  nodes = [await ProxiedNetwork.open(), await ProxiedNetwork.open()];
});
afterAll(() => Promise.all(nodes.map((place) => place.close())));

/**
 * Migrates a connected program from its home node to the first remote node, and then `count` times between
 * the two remote nodes. `atEachStop` runs before each of those `count` migrations.
 *
 * @returns the process that owns the socket at the end
 */
async function migrateRepeatedly(
  { program, addresses }: ConnectedProgram,
  count: number,
  atEachStop: (at: Program) => Promise<unknown>,
): Promise<Program> {
  const [firstNode] = nodes;
  await shareSocket(program, firstNode);
  let current = await takeOverSocket(program, firstNode, addresses);
  firstNode.settle(true);
  for (let migration = 0; migration < count; migration++) {
    const [from, to] = migration % 2 === 0 ? nodes : [nodes[1], nodes[0]];
    await atEachStop(current);
    await detachSocket(current, from, to);
    current = await takeOverSocket(current, to, addresses);
    to.settle(true);
    from.settle(false);
  }
  return current;
}

const BLOCK = Buffer.from(Array.from({ length: 251 * 4096 }, (_, at) => at % 251));

withTun(
  'preserves data that the peer has not read across many migrations',
  async () => {
    const connection = await startConnected();
    const { peerSocket } = connection;
    peerSocket.pause();
    let written = 0;
    const fillSendBuffer = async (writer: Program): Promise<void> => {
      await writer.evaluate(`n = ${written}; block = bytes(range(251)) * 4096; it.settimeout(0.2)`);
      await writer.evaluate(
        "exec('try:\\n  while True: n += it.send(block[n % 251:])\\nexcept TimeoutError: pass')",
      );
      written = Number(await writer.evaluate('n'));
    };
    const last = await migrateRepeatedly(connection, 5, fillSendBuffer);
    let received = 0;
    let mismatches = 0;
    peerSocket.on('data', (data: Buffer) => {
      const openConnection = received % 251;
      if (!data.equals(BLOCK.subarray(openConnection, openConnection + data.length))) mismatches++;
      received += data.length;
    });
    const ended = once(peerSocket, 'end');
    peerSocket.resume();
    await last.evaluate('it.close()');
    await ended;
    expect([received, mismatches]).toEqual([written, 0]);
    peerSocket.destroy();
    last.end();
  },
  60_000,
);

withTun(
  'preserves data that the process has not read across many migrations',
  async () => {
    const connection = await startConnected();
    const { peerSocket } = connection;
    let sent = 0;
    let isStopped = false;
    const pump = (): void => {
      while (!isStopped) {
        sent += BLOCK.length;
        if (!peerSocket.write(BLOCK)) return void peerSocket.once('drain', pump);
      }
      peerSocket.end();
    };
    pump();
    const last = await migrateRepeatedly(connection, 6, (at) => at.evaluate('__import__("time").sleep(0.2)'));
    isStopped = true;
    await last.evaluate('n = 0; wrong = 0; block = bytes(range(251)) * 4096');
    const check = 'wrong += data != block[n % 251:n % 251 + len(data)]; n += len(data)';
    await last.evaluate(`exec('while True:\\n  data = it.recv(65536)\\n  if not data: break\\n  ${check}')`);
    expect(await last.evaluate('n, wrong')).toBe(`(${sent}, 0)`);
    last.end();
  },
  60_000,
);

withTun('delivers data that arrived before a connection reset', async () => {
  const server = await Program.start();
  await server.evaluate("s = socket.create_server(('127.0.0.1', 0))");
  const port = await server.evaluate('s.getsockname()[1]');
  const program = await Program.start(nodes[0]);
  for (let calls = 0; calls < 20; calls++) {
    await program.evaluate(
      `it = socket.create_connection(('127.0.0.1', ${port})); it.sendall(b'a question')`,
    );
    await server.evaluate('other = s.accept()[0]; other.recv(1); other.sendall(bytes(50000)); other.close()');
    expect(await program.evaluate('len(it.recv(50000, socket.MSG_WAITALL))')).toBe('50000');
    expect(await program.evaluate('it.recv(1)')).toBe('Connection reset by peer');
  }
  program.end();
  server.end();
});

withTun('loses no client of a server that listens on several SO_REUSEPORT sockets', async () => {
  const [firstNode, secondNode] = nodes;
  const listen = async (server: Program, port: string): Promise<HandedSocket[]> => {
    await server.evaluate('all = [socket.socket(), socket.socket()]');
    await server.evaluate('for s in all: s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)');
    await server.evaluate(`all[0].bind(('127.0.0.1', ${port})); all[1].bind(all[0].getsockname())`);
    await server.evaluate('for s in all: s.listen()');
    return [
      socketOf(server, await server.evaluate('all[0].fileno()')),
      socketOf(server, await server.evaluate('all[1].fileno()')),
    ];
  };
  const first = await Program.start();
  const sockets = await listen(first, '0');
  const port = await first.evaluate('all[0].getsockname()[1]');
  await runUserFiles('hand-over-local', { to: firstNode.homeSockets, treePid: TREE_PID, sockets });
  const second = await Program.start(firstNode);
  const later = await listen(second, port);
  firstNode.settle(true);
  first.end();
  await runUserFiles('hand-over-remote', { to: firstNode.remoteSockets, treePid: TREE_PID, sockets: later });
  const callers = Array.from({ length: 20 }, () => connect(Number(port), '127.0.0.1'));
  const answers = callers.map(async (caller) => String((await once(caller, 'data'))[0]));
  await Promise.all(callers.map((caller) => once(caller, 'connect')));
  await runUserFiles('forward', {
    from: firstNode.homeSockets,
    to: secondNode.homeSockets,
    treePid: TREE_PID,
  });
  const third = await Program.start(secondNode);
  await listen(third, port);
  secondNode.settle(true);
  firstNode.settle(false);
  second.end();
  const accept = 's = __import__("select").select(all, [], [])[0][0]; s.accept()[0].sendall(b"hello")';
  for (let calls = 0; calls < callers.length; calls++) await third.evaluate(accept);
  expect(new Set(await Promise.all(answers))).toEqual(new Set(['hello']));
  for (const caller of callers) caller.destroy();
  third.end();
});

withTun(
  "still reaches a listener that root created, after the listener's migration is rolled back",
  async () => {
    const [node] = nodes;
    const listen = `import socket; s = socket.create_server(('127.0.0.1', 0))
print(f'{s.fileno()} {s.getsockname()[1]}', flush=True); input()`;
    const original = spawn('/usr/bin/python3', ['-c', listen]);
    const [fd = '', port] = String((await once(original.stdout, 'data'))[0])
      .trim()
      .split(' ');
    await runUserFiles('hand-over-local', {
      to: node.homeSockets,
      treePid: TREE_PID,
      sockets: [socketOf({ pid: String(original.pid) }, fd)],
    });
    const copy = await Program.start(node);
    await copy.evaluate(`s = socket.create_server(('127.0.0.1', ${port}), reuse_port=True)`);
    node.settle(false);
    await copy.evaluate("other = socket.create_server(('127.0.0.1', 0))"); // causes another port report
    const result = await copy.evaluate(`socket.create_connection(('127.0.0.1', ${port})).close()`);
    copy.end();
    original.kill('SIGKILL');
    expect(result).toBe('None');
  },
);

withTun('lets a server rebind the port of a migrated connection', async () => {
  const [firstNode] = nodes;
  const first = await Program.start();
  await first.evaluate("s = socket.create_server(('127.0.0.1', 0))");
  const port = await first.evaluate('s.getsockname()[1]');
  const caller = connect(Number(port), '127.0.0.1');
  await once(caller, 'connect');
  await first.evaluate('it = s.accept()[0]; s.close()');
  await shareSocket(first, firstNode);
  const second = await takeOverSocket(first, firstNode, [
    `127.0.0.1:${port}`,
    `127.0.0.1:${caller.localPort}`,
  ]);
  firstNode.settle(true);
  expect(await second.evaluate(`socket.create_server(('127.0.0.1', ${port})).close()`)).toBe('None');
  caller.destroy();
  second.end();
});

withTun('migrates again immediately after a commit, even if the home endpoint is slow', async () => {
  const connection = await startConnected();
  await shareSocket(connection.program, nodes[0]);
  let last = await takeOverSocket(connection.program, nodes[0], connection.addresses);
  for (let migration = 0; migration < 6; migration++) {
    const [from, to] = migration % 2 === 0 ? nodes : [nodes[1], nodes[0]];
    const homePids = from.home.pids().map(Number);
    for (const pid of homePids) process.kill(pid, 'SIGSTOP');
    from.settle(true);
    const departure = detachSocket(last, from, to);
    // Wait until the remote endpoint has sent its request to the stopped home endpoint.
    await new Promise((resolve) => setTimeout(resolve, 100));
    for (const pid of homePids) process.kill(pid, 'SIGCONT');
    await departure;
    last = await takeOverSocket(last, to, connection.addresses);
    from.settle(false);
  }
  nodes[0].settle(true);
  const received = once(connection.peerSocket, 'data');
  await last.evaluate("it.sendall(b'still here')");
  expect(String((await received)[0])).toBe('still here');
  connection.peerSocket.destroy();
  last.end();
});

withTun('resumes a connection immediately when the migration is refused halfway', async () => {
  const [firstNode] = nodes;
  const { program, addresses, peerSocket } = await startConnected();
  await shareSocket(program, firstNode);
  const second = await takeOverSocket(program, firstNode, addresses);
  firstNode.settle(true);
  await second.evaluate('strange = socket.socket()');
  const sockets = [await second.evaluate('it.fileno()'), await second.evaluate('strange.fileno()')];
  const leaving = runUserFiles('hand-over-remote', {
    to: firstNode.remoteSockets,
    treePid: TREE_PID,
    sockets: sockets.map((fd) => socketOf(second, fd)),
  });
  await expect(leaving).rejects.toThrow('disconnected, or connected to another process');
  const received = once(peerSocket, 'data');
  await second.evaluate("it.sendall(b'still here')");
  expect(String((await received)[0])).toBe('still here');
  peerSocket.destroy();
  second.end();
});

/** Starts a remote endpoint, plays its home endpoint, and returns the flow ID of a guest's first connection. */
async function firstFlowId(isRestart: boolean): Promise<number> {
  const token = randomBytes(32);
  const tls = createTlsServer({
    minVersion: 'TLSv1.3',
    pskCallback: () => token,
    ciphers: 'TLS_AES_128_GCM_SHA256',
  });
  const server = createServer((socket) =>
    socket.once('readable', () => {
      socket.read(PREAMBLE_BYTES);
      tls.emit('connection', socket);
    }),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const linked = once(tls, 'secureConnection') as Promise<[TLSSocket]>;
  const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep infinity']);
  await once(holder.stdout, 'data');
  const remote = await SandboxEndpoint.start('remote', 'krg-netproxy');
  try {
    const transport = { address: loopback((server.address() as AddressInfo).port), token };
    const request = encodeControl('NetproxyConnect', {
      transport,
      sandboxHolder: holderOf(holder),
      isRestart,
    });
    await remote.request(FRAME.connect, request, FRAME.sandbox);
    const [link] = await linked;
    let received = Buffer.alloc(0);
    link
      .on('error', () => undefined)
      .on('data', (data: Buffer) => (received = Buffer.concat([received, data])));
    const program = await Program.start({ holder });
    await program.evaluate("it = socket.socket(); it.setblocking(False); it.connect_ex(('127.0.0.1', 9))");
    const findFlow = (): number => {
      for (let at = 0; at + 9 <= received.length; at += 4 + received.readUInt32LE(at))
        if (received[at + 4] === MESSAGE.connect) return received.readUInt32LE(at + 5);
      return 0;
    };
    return await eventually(
      () => Promise.resolve(findFlow()),
      (id) => id !== 0,
    ).finally(() => program.end());
  } finally {
    remote.kill(0);
    holder.kill('SIGKILL');
    server.close();
  }
}

// The home endpoint resets the predecessor's flows by ID. Two random IDs are equal once in 2 ** 31 runs.
withTun("gives a restarted remote endpoint even flow IDs that differ from the predecessor's", async () => {
  const [before, after] = [await firstFlowId(false), await firstFlowId(true)];
  expect(after).not.toBe(before);
  expect([before % 2, after % 2]).toEqual([0, 0]);
});

describe('the home endpoint, facing a malicious remote node,', () => {
  const token = randomBytes(32);
  const sockets = `krg-test-raw-${randomBytes(8).toString('hex')}`.padEnd(107, '.');
  let home: SandboxEndpoint;
  let port: number;
  let remote: RawNetwork;
  beforeEach(async () => {
    home = await SandboxEndpoint.start('home', 'krg-netproxy');
    const shared = await clusterPort();
    port = shared.port;
    await home.request(
      FRAME.listen,
      encodeControl('NetproxyListen', {
        transport: { endpoints: shared.endpoints, token },
        user: { uid: 1234, gid: 1234 },
        sockets,
      }),
      FRAME.listening,
    );
    remote = await RawNetwork.connect(port, token);
    const linked = home.receive(FRAME.connected);
    remote.send(MESSAGE.hello, 0, encodeUint64(7));
    await linked;
  });
  afterEach(() => {
    remote.socket.destroy();
    home.kill(0); // 0: spare no process. Otherwise the endpoint would wait for a reconnection.
  });

  const openConnection = async (): Promise<Socket> => {
    const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    remote.send(MESSAGE.connect, 2, loopbackEndpoints((server.address() as AddressInfo).port));
    const [serverSocket] = await accepted;
    server.close();
    return serverSocket.resume();
  };

  test('does not loop forever on an empty data message', async () => {
    const serverSocket = await openConnection();
    const ended = once(serverSocket, 'end');
    remote.send(MESSAGE.data, 2, encodeUint64(0));
    remote.send(MESSAGE.eof, 2, encodeUint64(0));
    await ended;
    serverSocket.destroy();
  });

  test('closes the link on a second hello, so that the agent is notified once per link', async () => {
    remote.socket.resume();
    const closed = once(remote.socket, 'close');
    remote.send(MESSAGE.hello, 0, encodeUint64(7));
    await closed;
  });

  test('stops reading requests while the replies are not read, and resumes afterwards', async () => {
    // The number of requests, and the size of one reply in bytes. Each request has 17 bytes and refers to a
    // connection that does not exist.
    const [asked, answer] = [2_500_000, 9];
    remote.socket.pause();
    const request = Buffer.from('0d000000050700000000000000000000' + '00', 'hex');
    remote.socket.write(Buffer.alloc(asked * request.length, request));
    await eventually(
      () => Promise.resolve(home.memoryMib()),
      (mib) => mib > 8,
    );
    await pause(1000);
    expect(home.memoryMib()).toBeLessThan(40);
    let received = 0;
    remote.socket.on('data', (data: Buffer) => (received += data.length)).resume();
    await eventually(
      () => Promise.resolve(received),
      (bytes) => bytes >= asked * answer,
    );
  });

  test('rate-limits its scans for used ports, however often the remote node requests them', async () => {
    const received: Buffer[] = [];
    const requestCount = 5000;
    remote.socket.on('data', (data: Buffer) => received.push(data));
    for (let asked = 0; asked < requestCount; asked++) remote.send(MESSAGE.usedPorts, 0, Buffer.alloc(0));
    const opened = remote.receive(MESSAGE.opened, [2]); // arrives after all replies to the port requests
    const serverSocket = await openConnection();
    await opened;
    serverSocket.destroy();
    const receivedBytes = Buffer.concat(received);
    let answers = 0;
    for (let at = 0; at + 4 < receivedBytes.length; at += 4 + receivedBytes.readUInt32LE(at))
      if (receivedBytes[at + 4] === MESSAGE.usedPorts) answers++;
    expect(answers).toBeGreaterThan(0);
    expect(answers).toBeLessThan(requestCount / 10);
  });

  test('connects only to permitted Unix services, however the path is spelled', async () => {
    const [open, closed] = ['/run/test-services-', '/run/krg-test-'].map((prefix) => mkdtempSync(prefix)) as [
      string,
      string,
    ];
    const servers = [open, closed].map((directory) => createServer().listen(`${directory}/it`));
    await Promise.all(servers.map((server) => once(server, 'listening')));
    for (const directory of [open, closed]) chmodSync(directory, 0o755);
    for (const directory of [open, closed]) chmodSync(`${directory}/it`, 0o777);
    symlinkSync(closed, `${open}/link`);
    const names = [`${open}/it`, `${closed}/it`, `/run/./${basename(closed)}/it`, `${open}/link/it`];
    names.forEach((name, at) =>
      remote.send(MESSAGE.connect, 2 * at + 2, serviceEndpoints(name.slice('/run/'.length))),
    );
    const answers = await remote.receive(MESSAGE.opened, [2, 4, 6, 8]);
    for (const server of servers) server.close();
    for (const directory of [open, closed]) rmSync(directory, { recursive: true });
    const { ENOENT } = constants.errno;
    expect(answers.map((answer) => answer.readInt32LE(0))).toEqual([0, ENOENT, ENOENT, ENOENT]);
  });

  test('lists Unix services, but not sockets that any user could have created', async () => {
    const [service, worldWritable] = ['/run/test-services-', '/run/test-anybody-'].map((prefix) =>
      mkdtempSync(prefix),
    ) as [string, string];
    chmodSync(service, 0o755);
    chmodSync(worldWritable, 0o1777);
    const program = await Program.start();
    const make = (name: string): string =>
      `(s := socket.socket(socket.AF_UNIX), s.bind('${name}'), s.listen())[0]`;
    await program.evaluate('os.umask(0)');
    // Imitates a line of /proc/net/unix, to be injected through the name of an abstract socket.
    const line = `\\n0: 2 0 00010000 0001 01 1 ${service}/it`;
    await program.evaluate(`len(all := [${make(`${worldWritable}/%d' % n + '`)} for n in range(300)])`);
    await program.evaluate(`len(more := [${make(`\\0%d' % n + '${line}`)} for n in range(300)])`);
    const server = createServer().listen(`${service}/it`);
    await once(server, 'listening');
    chmodSync(`${service}/it`, 0o777);
    const received = remote.receive(MESSAGE.services, [0]);
    remote.send(MESSAGE.services, 0, Buffer.alloc(0));
    const names = String((await received)[0]).split('\0');
    server.close();
    program.end();
    for (const directory of [service, worldWritable]) rmSync(directory, { recursive: true });
    expect(names.filter((name) => name.startsWith('test-'))).toEqual([`${basename(service)}/it`]);
  });

  test('retries a connection to a Unix service until the backlog has space', async () => {
    const directory = mkdtempSync('/run/test-services-');
    chmodSync(directory, 0o755);
    chownSync(directory, UID, UID);
    const service = await Program.start();
    await service.evaluate(
      `os.umask(0); s = socket.socket(socket.AF_UNIX); s.bind('${directory}/it'); s.listen(0)`,
    );
    const flows = [2, 4, 6, 8, 10];
    const answers = remote.receive(MESSAGE.opened, flows);
    for (const flow of flows)
      remote.send(MESSAGE.connect, flow, serviceEndpoints(`${directory.slice('/run/'.length)}/it`));
    await service.evaluate('len([s.accept() for _ in range(5)])');
    expect((await answers).map((answer) => answer.readInt32LE(0))).toEqual([0, 0, 0, 0, 0]);
    service.end();
    rmSync(directory, { recursive: true });
  });

  test('stops watching a connection that the next proxy shares, when the connection is reset', async () => {
    const opened = remote.receive(MESSAGE.opened, [2]);
    const serverSocket = (await openConnection()).on('error', () => undefined);
    await opened;
    const departure = Buffer.concat([encodeUint64(0), Buffer.from(Uint32Array.of(TREE_PID, 0).buffer)]);
    const exchange = (type: number, body: Buffer): Promise<unknown> => {
      remote.send(type, 2, body);
      return remote.receive(type, [2]);
    };
    const countWatches = (): number =>
      home
        .pids()
        .flatMap((pid) => readdirSync(`/proc/${pid}/fdinfo`).map((fd) => `/proc/${pid}/fdinfo/${fd}`))
        .flatMap((path) => attempt(() => readFileSync(path, 'utf8').match(/^tfd:/gm)) ?? []).length;
    await exchange(MESSAGE.departure, departure);
    const withoutFlow = countWatches();
    await runUserFiles('forward', { from: sockets, to: nodes[0].homeSockets, treePid: TREE_PID });
    await exchange(MESSAGE.departureCanceled, Buffer.alloc(0));
    remote.send(MESSAGE.reset, 2, Buffer.alloc(0));
    // An entry that stays in the epoll set points to the freed flow.
    await eventually(
      () => Promise.resolve(countWatches()),
      (count) => count <= withoutFlow,
    );
    nodes[0].settle(false);
    serverSocket.destroy();
  }, 40_000);

  test('does not hand a closed connection over to another node', async () => {
    const serverSocket = await openConnection();
    const ended = once(serverSocket, 'end');
    remote.send(MESSAGE.eof, 2, encodeUint64(0));
    await ended;
    const closed = once(serverSocket, 'close');
    serverSocket.end('the rest');
    await closed;
    remote.send(
      MESSAGE.departure,
      2,
      Buffer.concat([encodeUint64(0), Buffer.from(Uint32Array.of(TREE_PID, 0).buffer)]),
    );
    await expect(
      runUserFiles('forward', { from: sockets, to: nodes[0].homeSockets, treePid: TREE_PID }),
    ).rejects.toThrow('cannot receive the sockets');
  });
});
