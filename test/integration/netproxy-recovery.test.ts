// Tests how each endpoint of krg-netproxy handles a shutdown, a delivery error and a broken link. The test
// plays the other endpoint, and so decides exactly which messages are lost.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer, type TLSSocket } from 'node:tls';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort, dialEndpoint, PREAMBLE_BYTES } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';
import { holderOf, Program, socketOf, TREE_PID, UID } from '../helpers/netproxy';
import { commandInput, USER_FILES } from '../helpers/user-files';
import { encodeUint64, loopbackEndpoints, MESSAGE } from '../helpers/raw-network';
import { loopback, SandboxEndpoint } from '../helpers/sandbox';
import { withTun } from '../helpers/tun';

const EMPTY = Buffer.alloc(0);
const FLOW = 2;
const UNKNOWN_FLOW = 0xfffe;

const directory = mkdtempSync(join(tmpdir(), 'krg-test-clock-'));
const [library, clockFile] = [join(directory, 'clock.so'), join(directory, 'offset')];
const WITH_CLOCK = ['env', `LD_PRELOAD=${library}`, `KRG_TEST_CLOCK=${clockFile}`];
const cleanups: (() => unknown)[] = [];

/** Puts the endpoint's clock this many seconds ahead of the real clock. */
const setClock = (seconds: number): void => writeFileSync(clockFile, Int32Array.of(seconds), { flag: 'r+' });

beforeAll(() => {
  const source = join(__dirname, '../fixtures/movable-clock.c');
  execFileSync('gcc', ['-D_GNU_SOURCE', '-shared', '-fPIC', '-o', library, source]);
});
beforeEach(() => writeFileSync(clockFile, Int32Array.of(0)));
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});
afterAll(() => rmSync(directory, { recursive: true }));

interface Message {
  readonly type: number;
  readonly flow: number;
  readonly body: Buffer;
}

/** The test's end of one link. Keeps each received message until the test takes the message. */
class ScriptedLink {
  readonly messages: Message[] = [];

  constructor(readonly socket: TLSSocket) {
    let buffered = EMPTY;
    cleanups.push(() => socket.destroy());
    socket.on('error', () => undefined);
    socket.on('data', (data: Buffer) => {
      buffered = Buffer.concat([buffered, data]);
      while (buffered.length >= 4 && buffered.length >= 4 + buffered.readUInt32LE(0)) {
        const size = 4 + buffered.readUInt32LE(0);
        const [type, flow] = [buffered.readUInt8(4), buffered.readUInt32LE(5)];
        this.messages.push({ type, flow, body: buffered.subarray(9, size) });
        buffered = buffered.subarray(size);
      }
    });
  }

  send(type: number, flow: number, ...parts: Buffer[]): void {
    const message = Buffer.concat([Buffer.alloc(9), ...parts]);
    message.writeUInt32LE(message.length - 4, 0);
    message.writeUInt8(type, 4);
    message.writeUInt32LE(flow, 5);
    this.socket.write(message);
  }

  /** Waits for the oldest message of `type`, and removes the message. */
  async take(type: number): Promise<Message> {
    const index = await eventually(
      () => Promise.resolve(this.messages.findIndex((message) => message.type === type)),
      (found) => found >= 0,
    );
    return this.messages.splice(index, 1)[0] as Message;
  }

  /** Waits until the endpoint has handled all earlier input, and has finished that iteration of its loop. */
  async settle(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      this.send(MESSAGE.resync, UNKNOWN_FLOW, encodeUint64(0));
      await this.take(MESSAGE.reset);
    }
  }
}

async function startEndpoint(kind: 'home' | 'remote'): Promise<SandboxEndpoint> {
  const endpoint = await SandboxEndpoint.start(kind, 'krg-netproxy', WITH_CLOCK);
  cleanups.push(() => endpoint.kill(0));
  return endpoint;
}

async function startProgram(network?: Parameters<typeof Program.start>[0]): Promise<Program> {
  const program = await Program.start(network);
  cleanups.push(() => program.end());
  return program;
}

describe('the home endpoint', () => {
  let home: SandboxEndpoint;
  let link: ScriptedLink;
  let reconnect: () => Promise<void>;
  let peer: Program;

  beforeEach(async () => {
    const [token, { port, endpoints }] = [randomBytes(32), await clusterPort()];
    home = await startEndpoint('home');
    const user = { uid: UID, gid: UID };
    const settings = { transport: { endpoints, token }, user };
    await home.request(FRAME.listen, encodeControl('NetproxyListen', settings), FRAME.listening);
    reconnect = async () => {
      link = new ScriptedLink(await dialEndpoint(port, 'netproxy', token));
      link.send(MESSAGE.hello, 0, encodeUint64(7));
      await link.take(MESSAGE.hello);
    };
    await reconnect();
    peer = await startProgram();
  });

  /** Connects FLOW to the socket `it` of `peer`, which has a small receive buffer. */
  async function openFlow(): Promise<void> {
    await peer.evaluate("s = socket.create_server(('127.0.0.1', 0))");
    await peer.evaluate('s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)');
    link.send(MESSAGE.connect, FLOW, loopbackEndpoints(Number(await peer.evaluate('s.getsockname()[1]'))));
    await peer.evaluate('it = s.accept()[0]');
    await link.take(MESSAGE.opened);
  }

  const readToEnd = (): Promise<string> => peer.evaluate("sum(map(len, iter(lambda: it.recv(65536), b'')))");

  test.each([
    ['an incomplete stream with a reset', false, 'Connection reset by peer'],
    ['a complete stream normally', true, String(4 << 16)],
  ])('ends %s when the endpoint is killed', async (_, isComplete, outcome) => {
    await openFlow();
    for (let at = 0; at < 4; at++)
      link.send(MESSAGE.data, FLOW, encodeUint64(at << 16), Buffer.alloc(1 << 16));
    if (isComplete) link.send(MESSAGE.eof, FLOW, encodeUint64(4 << 16));
    // The acknowledgment of an EOF counts one extra byte.
    const end = BigInt((4 << 16) + Number(isComplete));
    while ((await link.take(MESSAGE.ack)).body.readBigUInt64LE() < end) continue;
    home.kill(0);
    expect(await readToEnd()).toBe(outcome);
  });

  describe('after a shutdown request', () => {
    const [TOTAL_BYTES, PORTION_BYTES] = [8 << 20, 1 << 18]; // the total exceeds the socket buffers
    const readPortion = (): Promise<string> =>
      peer.evaluate(`len(it.recv(${PORTION_BYTES}, socket.MSG_WAITALL))`);

    beforeEach(async () => {
      await openFlow();
      for (let at = 0; at < TOTAL_BYTES; at += 1 << 16)
        link.send(MESSAGE.data, FLOW, encodeUint64(at), Buffer.alloc(1 << 16));
      link.send(MESSAGE.eof, FLOW, encodeUint64(TOTAL_BYTES));
      await link.settle();
      home.link.send(FRAME.shutdown);
      await link.settle();
    });

    test('delivers everything to a slow reader', async () => {
      for (const seconds of [61, 122]) {
        await readPortion();
        setClock(seconds);
        await link.settle();
      }
      expect(await readToEnd()).toBe(String(TOTAL_BYTES - 2 * PORTION_BYTES));
    });

    test('resets the connection of a reader that has stopped', async () => {
      let seconds = 0;
      await eventually(
        () => Promise.resolve(setClock((seconds += 61))),
        () => home.link.closed,
      );
      expect(await readToEnd()).toBe('Connection reset by peer');
    });

    test('resets the connection of a slow reader after an hour', async () => {
      await readPortion();
      setClock(3601);
      // Without the limit, the endpoint would still exit, but only after another minute.
      await eventually(() => Promise.resolve(home.link.closed), Boolean);
      expect(await readToEnd()).toBe('Connection reset by peer');
    });
  });

  test('sends a datagram although the previous datagram was refused', async () => {
    const bind = "(s := socket.socket(type=socket.SOCK_DGRAM), s.bind(('127.0.0.1', 0)))[0]";
    // A connected socket keeps its port, but refuses the datagrams of other senders.
    await peer.evaluate(`closed = ${bind}; closed.connect(closed.getsockname()); it = ${bind}`);
    const [closed, open] = [
      loopbackEndpoints(Number(await peer.evaluate('closed.getsockname()[1]'))),
      loopbackEndpoints(Number(await peer.evaluate('it.getsockname()[1]'))),
    ];
    // In one TLS record, so that the endpoint does not read its error queue in between.
    link.socket.cork();
    link.send(MESSAGE.datagram, 0, closed, Buffer.from('first'));
    link.send(MESSAGE.datagram, 0, open, Buffer.from('second'));
    link.socket.uncork();
    expect((await link.take(MESSAGE.unreachable)).body.subarray(24)).toEqual(closed.subarray(20));
    expect(await peer.evaluate('it.recv(100)')).toBe("b'second'");
  });

  describe('with a port that it cannot bind', () => {
    const { ECONNREFUSED, ENETUNREACH } = constants.errno;
    let port: number;
    let lastFlow = 0;

    beforeEach(async () => {
      await peer.evaluate("s = socket.socket(); s.bind(('127.0.0.1', 0))");
      port = Number(await peer.evaluate('s.getsockname()[1]'));
    });

    /** Reports a guest's listener on `port`, and returns the endpoint's verdict. */
    async function report(): Promise<string> {
      link.send(MESSAGE.ports, 1, loopbackEndpoints(port).subarray(20), Buffer.of(6, 0));
      if ((await link.take(MESSAGE.ports)).body.length > 0) return 'bound';
      return (await link.take(MESSAGE.unboundPorts)).body.readUInt16LE(22) === 0 ? 'pending' : 'lost';
    }

    async function connectError(address = [127, 0, 0, 1]): Promise<number> {
      const endpoints = loopbackEndpoints(port);
      endpoints.set(address, 24);
      link.send(MESSAGE.connect, (lastFlow += 2), endpoints);
      return (await link.take(MESSAGE.opened)).body.readInt32LE(0);
    }

    test('notices the conflict when a dual-stack listener replaces an IPv6-only listener', async () => {
      const wildcard = Buffer.concat([Buffer.of(6, 0, port >> 8, port & 255)], 20);
      link.send(MESSAGE.ports, 1, wildcard, Buffer.of(6, 1));
      link.send(MESSAGE.ports, 2, wildcard, Buffer.of(6, 0));
      expect((await link.take(MESSAGE.ports)).body).toHaveLength(22);
      expect((await link.take(MESSAGE.ports)).body).toHaveLength(0);
    });

    test('waits for longer than TIME_WAIT lasts, but not forever', async () => {
      expect(await report()).toBe('pending');
      setClock(61);
      expect(await report()).toBe('pending');
      setClock(80);
      expect(await report()).toBe('lost');
      await peer.evaluate('s.close()');
      expect([await report(), await connectError()]).toEqual(['bound', 0]);
    });

    test("connects to the same user's listener, but not to another user's successor", async () => {
      await peer.evaluate('s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); s.listen()');
      expect(await report()).toBe('pending');
      setClock(80);
      expect([await report(), await connectError()]).toEqual(['pending', 0]);
      await peer.evaluate('s.close()');
      const rival = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
      cleanups.push(() => rival.close());
      await once(rival, 'listening');
      expect(await connectError()).toBe(ECONNREFUSED);
      expect(await connectError([127, 255, 255, 255])).toBe(ENETUNREACH); // not local, so the kernel answers
      link.send(MESSAGE.ports, 2); // the guest closes its socket before the port is lost
      expect(await connectError()).toBe(0);
    });
  });

  test('repeats a cancellation that was lost with the link, but not after a newer departure', async () => {
    const depart = async (): Promise<void> => {
      link.send(MESSAGE.departure, FLOW, encodeUint64(0), Buffer.from(Uint32Array.of(TREE_PID, 0).buffer));
      await link.take(MESSAGE.departure);
    };
    const cancellationsOnNewLink = async (): Promise<number> => {
      await reconnect();
      await link.settle();
      return link.messages.filter(({ type }) => type === MESSAGE.departureCanceled).length;
    };
    await openFlow();
    await depart();
    home.link.send(
      FRAME.migrationEnd,
      encodeControl('MigrationEnd', { arrival: 'ARRIVED', pids: [TREE_PID] }),
    );
    await link.take(MESSAGE.departureCanceled);
    expect(await cancellationsOnNewLink()).toBe(1);
    await depart();
    expect(await cancellationsOnNewLink()).toBe(0);
  });
});

describe('the remote endpoint', () => {
  let remote: SandboxEndpoint;
  let link: ScriptedLink;
  let guest: Program;
  let flow: number;
  let sockets: string;
  /** Completes the handshake of the endpoint's next link. Until then, the endpoint has no link. */
  let acceptLink: () => Promise<void>;

  /** Starts the endpoint and a guest, whose socket `it` belongs to `flow`. */
  async function start(): Promise<void> {
    const token = randomBytes(32);
    const tls = createTlsServer({
      minVersion: 'TLSv1.3',
      pskCallback: () => token,
      ciphers: 'TLS_AES_128_GCM_SHA256',
    });
    let isAccepting = false;
    const server = createServer((socket: Socket) => {
      if (!isAccepting) return void socket.destroy();
      socket.once('readable', () => {
        socket.read(PREAMBLE_BYTES);
        tls.emit('connection', socket);
      });
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep infinity']);
    await once(holder.stdout, 'data');
    remote = await startEndpoint('remote');
    cleanups.push(() => (holder.kill('SIGKILL'), server.close()));
    sockets = `krg-test-remote-${randomBytes(8).toString('hex')}`.padEnd(107, '.');
    const transport = { address: loopback((server.address() as AddressInfo).port), token };
    const settings = { transport, sandboxHolder: holderOf(holder), sockets };
    await remote.request(FRAME.connect, encodeControl('NetproxyConnect', settings), FRAME.sandbox);
    acceptLink = async () => {
      isAccepting = true;
      link = new ScriptedLink(...((await once(tls, 'secureConnection')) as [TLSSocket]));
      isAccepting = false;
      link.send(MESSAGE.hello, 0, (await link.take(MESSAGE.hello)).body);
      link.send(MESSAGE.services, 0);
      await link.settle();
    };
    await acceptLink();
    guest = await startProgram({ holder });
    const connected = guest.evaluate("it = socket.create_connection(('127.0.0.1', 9000))");
    ({ flow } = await link.take(MESSAGE.connect));
    link.send(MESSAGE.opened, flow, Buffer.alloc(4));
    await connected;
  }

  withTun('postpones its exit until the home endpoint has acknowledged all data', async () => {
    await start();
    await guest.evaluate("it.sendall(b'last')");
    await link.take(MESSAGE.data);
    remote.link.send(FRAME.shutdown);
    await link.settle();
    setClock(61);
    await link.settle();
    link.send(MESSAGE.ack, flow, encodeUint64(4));
    await link.settle();
    const exited = once(remote.link, 'close');
    setClock(200);
    await exited;
  });

  withTun('reports its offset for a connection whose answer was lost with the link', async () => {
    await start();
    const connected = guest.evaluate("other = socket.create_connection(('127.0.0.1', 9000))");
    await link.take(MESSAGE.connect);
    link.socket.destroy();
    await acceptLink();
    const { flow: opening } = await link.take(MESSAGE.connect);
    // The home endpoint has opened the flow already, and sends no data until it learns the offset.
    link.send(MESSAGE.resync, flow, encodeUint64(0));
    link.send(MESSAGE.resync, opening, encodeUint64(0));
    link.send(MESSAGE.opened, opening, Buffer.alloc(4));
    await connected;
    await link.settle();
    const offsets = link.messages.filter(({ type }) => type === MESSAGE.resync);
    expect(offsets.map((message) => message.flow)).toEqual([flow, opening]);
  });

  withTun('reports a port before a connection request that has waited for the link', async () => {
    await start();
    const disconnected = remote.receive(FRAME.disconnected);
    link.socket.destroy();
    await disconnected;
    await guest.evaluate("s = socket.create_server(('127.0.0.1', 0)); other = socket.socket()");
    await guest.evaluate('other.setblocking(False); other.connect_ex(s.getsockname())');
    await acceptLink();
    const types = link.messages.map(({ type }) => type);
    expect(types.find((type) => type === MESSAGE.ports || type === MESSAGE.connect)).toBe(MESSAGE.ports);
  });

  withTun('lets a guest connect to a privileged port, but not bind one', async () => {
    await start();
    const connected = guest.evaluate("other = socket.create_connection(('127.0.0.1', 443))");
    const { flow: opening } = await link.take(MESSAGE.connect);
    link.send(MESSAGE.opened, opening, Buffer.alloc(4));
    link.send(MESSAGE.data, opening, encodeUint64(0), Buffer.from('hello'));
    await link.take(MESSAGE.ack);
    await connected;
    expect(await guest.evaluate('other.recv(100)')).toBe("b'hello'");
    expect(await guest.evaluate("socket.socket().bind(('127.0.0.1', 80))")).toBe('Permission denied');
  });

  withTun('connects from ::1 to ::1, even if the home node has no other IPv6 address', async () => {
    await start();
    await guest.evaluate('six = socket.socket(socket.AF_INET6); six.setblocking(False)');
    expect(await guest.evaluate("six.connect(('::1', 9000))")).toBe('Operation now in progress');
    const { flow: opening } = await link.take(MESSAGE.connect);
    link.send(MESSAGE.opened, opening, Buffer.alloc(4));
    link.send(MESSAGE.data, opening, encodeUint64(0), Buffer.from('hello'));
    await guest.evaluate('six.setblocking(True)');
    expect(await guest.evaluate('six.recv(100), six.getsockname()[0]')).toBe("(b'hello', '::1')");
  });

  /** Starts to hand over the guest's socket, and waits for the announcement to the home endpoint. */
  async function depart(
    tries = 3,
  ): Promise<{ helper: ChildProcess; exited: Promise<unknown>; departure: Buffer }> {
    const socket = socketOf(guest, await guest.evaluate('it.fileno()'));
    const helper = spawn(USER_FILES, ['hand-over-remote']);
    helper.stdin.end(commandInput('hand-over-remote', { to: sockets, treePid: TREE_PID, sockets: [socket] }));
    cleanups.push(() => helper.kill('SIGKILL'));
    const exited = once(helper, 'close');
    const isAnnounced = (): boolean => link.messages.some(({ type }) => type === MESSAGE.departure);
    await eventually(() => Promise.resolve(isAnnounced() || helper.exitCode !== null), Boolean);
    // The endpoint drops a helper that stalls for a second, and cancels the departure.
    if (!isAnnounced() && tries > 1) {
      await link.settle();
      link.messages.length = 0;
      return depart(tries - 1);
    }
    return { helper, exited, departure: (await link.take(MESSAGE.departure)).body };
  }

  withTun('repeats a cancellation that was lost with the link', async () => {
    await start();
    const { helper } = await depart();
    helper.kill('SIGKILL');
    await link.take(MESSAGE.departureCanceled);
    link.socket.destroy();
    await acceptLink();
    await link.settle();
    expect(link.messages).toContainEqual({ type: MESSAGE.departureCanceled, flow, body: EMPTY });
  });

  withTun('does not let the late cancellation of a departure disturb the next departure', async () => {
    await start();
    const first = await depart();
    link.send(MESSAGE.departure, flow, first.departure);
    await first.exited;
    // The migration is rolled back, and the guest runs again before the endpoint learns of the rollback.
    await guest.evaluate("it.sendall(b'more')");
    const second = await depart();
    expect(second.departure.readBigUInt64LE()).toBe(BigInt('more'.length));
    link.send(MESSAGE.departureCanceled, flow);
    // The home endpoint passes unacknowledged data to the next node, so the guest must not get a copy here.
    link.send(MESSAGE.data, flow, encodeUint64(0), Buffer.from('for the next node'));
    link.send(MESSAGE.departure, flow, second.departure);
    await second.exited;
    expect(await guest.evaluate('it.recv(100, socket.MSG_DONTWAIT)')).toBe(
      'Resource temporarily unavailable',
    );
  });
});
