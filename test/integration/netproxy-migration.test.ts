// Tests how krg-netproxy hands sockets over during a migration. The real socket stays on the home node, and
// the process can use the socket on every node, including all data that the process had not read yet.
//
// No agent or CRIU is involved. A migration is simulated by handing the sockets to a new Python process in
// another network namespace (see test/helpers/netproxy.ts). In the Python code, `it` is the socket.
// `node.settle(true)` tells the proxy that the process now runs on that node, and `settle(false)` that the
// process does not.
import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import {
  startConnected,
  takeOverSocket,
  detachSocket,
  shareSocket,
  ProxiedNetwork,
  Program,
  reconnectSocket,
} from '../helpers/netproxy';
import { withTun } from '../helpers/tun';

// Long enough for the remote endpoint to report a closed socket to the home endpoint.
const CLOSE_DELAY_MS = 200;

let nodes: [ProxiedNetwork, ProxiedNetwork];
beforeAll(async () => {
  nodes = [await ProxiedNetwork.open(), await ProxiedNetwork.open()];
});
afterAll(() => Promise.all(nodes.map((place) => place.close())));

/** Connects to a local port, sends "hello", and resolves with the reply. */
async function sendHello(port: number): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  socket.write('hello');
  const [data] = (await once(socket, 'data')) as [Buffer];
  socket.destroy();
  return String(data);
}

withTun.each(['127.0.0.1', '::1'])(
  'keeps a connection to %s and its unread data across migrations',
  async (address) => {
    const { program: first, addresses, peerSocket } = await startConnected(address);
    const received: Buffer[] = [];
    peerSocket.on('data', (data: Buffer) => received.push(data));
    const sent = randomBytes(1 << 20);
    peerSocket.write(sent);
    expect(await first.evaluate("it.sendall(b'one ')")).toBe('None');
    expect(await first.evaluate('hashlib.md5(it.recv(100, socket.MSG_WAITALL)).hexdigest()')).not.toBe('');

    const [firstNode, secondNode] = nodes;
    await shareSocket(first, firstNode);
    const second = await takeOverSocket(first, firstNode, addresses);
    firstNode.settle(true);
    await second.evaluate("it.sendall(b'two ')");
    const read = (from: number, bytes: number): string => sent.subarray(from, from + bytes).toString('hex');
    expect(await second.evaluate('it.recv(1000, socket.MSG_WAITALL).hex()')).toBe(read(100, 1000));

    await detachSocket(second, firstNode, secondNode);
    const third = await takeOverSocket(second, secondNode, addresses);
    secondNode.settle(true);
    firstNode.settle(false);
    await third.evaluate("it.sendall(b'three')");
    expect(await third.evaluate('it.recv(2000, socket.MSG_WAITALL).hex()')).toBe(read(1100, 2000));
    const ended = once(peerSocket, 'end');
    await third.evaluate('it.shutdown(socket.SHUT_WR)');
    await ended;
    expect(Buffer.concat(received).toString()).toBe('one two three');
    peerSocket.end('bye');
    expect(await third.evaluate(`len(it.recv(${sent.length - 3100}, socket.MSG_WAITALL))`)).toBe(
      String(sent.length - 3100),
    );
    expect(await third.evaluate('it.recv(9), it.recv(9)')).toBe("(b'bye', b'')");
    third.end();
  },
);

withTun('keeps the connection open when the copy on the source node exits', async () => {
  const [firstNode, secondNode] = nodes;
  const { program: first, addresses, peerSocket } = await startConnected();
  await shareSocket(first, firstNode);
  const second = await takeOverSocket(first, firstNode, addresses);
  firstNode.settle(true);
  await detachSocket(second, firstNode, secondNode);
  // This call also ends `second`, which closes its socket.
  const third = await takeOverSocket(second, secondNode, addresses);
  secondNode.settle(true);
  await new Promise((resolve) => setTimeout(resolve, CLOSE_DELAY_MS));
  firstNode.settle(false);
  const received = once(peerSocket, 'data') as Promise<[Buffer]>;
  await third.evaluate("it.sendall(b'still here')");
  expect(String((await received)[0])).toBe('still here');
  peerSocket.destroy();
  third.end();
});

withTun('delivers pending connections to a server after the server has migrated', async () => {
  const [firstNode, secondNode] = nodes;
  const listen = (port: string): string => `it = socket.create_server(('127.0.0.1', ${port}))`;
  const answer = "it.setblocking(True); other = it.accept()[0]; other.sendall(other.recv(9) + b' from HERE')";
  const first = await Program.start();
  await first.evaluate(listen('0'));
  const port = await first.evaluate('it.getsockname()[1]');
  const early = [sendHello(Number(port)), sendHello(Number(port))];
  await shareSocket(first, firstNode);
  const second = await Program.start(firstNode);
  await second.evaluate(listen(port));
  firstNode.settle(true);
  first.end();
  await second.evaluate(answer.replace('HERE', 'one'));
  const late = [sendHello(Number(port)), sendHello(Number(port))];
  await detachSocket(second, firstNode, secondNode);
  const third = await Program.start(secondNode);
  await third.evaluate(listen(port));
  secondNode.settle(true);
  firstNode.settle(false);
  second.end();
  for (let calls = 1; calls < 4; calls++) await third.evaluate(answer.replace('HERE', 'two'));
  const answers = await Promise.all([...early, ...late]);
  expect(answers.sort()).toEqual(['hello from one', ...Array<string>(3).fill('hello from two')]);
  third.end();
});

withTun('loses no data when a migration is rolled back', async () => {
  const [firstNode, secondNode] = nodes;
  const { program: first, addresses, peerSocket } = await startConnected();
  const received: Buffer[] = [];
  peerSocket.on('data', (data: Buffer) => received.push(data));
  peerSocket.write('abc');
  const abortMigration = async (last: Program, place: ProxiedNetwork): Promise<void> => {
    const next = await Program.start(place);
    await next.evaluate('it = socket.socket()');
    await reconnectSocket(next, place, addresses);
    place.settle(false);
    next.end();
    await last.evaluate("it.sendall(b'here ')");
  };
  await shareSocket(first, firstNode);
  await abortMigration(first, firstNode);
  expect(await first.evaluate('it.recv(2)')).toBe("b'ab'");
  await shareSocket(first, firstNode);
  const second = await takeOverSocket(first, firstNode, addresses);
  firstNode.settle(true);
  peerSocket.write('def');
  await detachSocket(second, firstNode, secondNode);
  await abortMigration(second, secondNode);
  firstNode.settle(true);
  expect(await second.evaluate('it.recv(4, socket.MSG_WAITALL)')).toBe("b'cdef'");
  await detachSocket(second, firstNode);
  firstNode.settle(true);
  const ended = once(peerSocket, 'end');
  await second.evaluate('it.shutdown(socket.SHUT_WR)');
  await ended;
  expect(Buffer.concat(received).toString()).toBe('here here ');
  peerSocket.end();
  second.end();
});

withTun('refuses to migrate a member of a multicast group', async () => {
  const [firstNode] = nodes;
  const program = await Program.start();
  const handOver = (): Promise<unknown> => shareSocket(program, firstNode);
  for (const [family, group] of [
    [
      'AF_INET',
      "IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton('224.1.2.3') + bytes([127, 0, 0, 1])",
    ],
    [
      'AF_INET6',
      "IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, socket.inet_pton(10, 'ff02::1:2') + bytes([1, 0, 0, 0])",
    ],
  ]) {
    await program.evaluate(`it = socket.socket(socket.${family}, socket.SOCK_DGRAM); it.bind(('', 0))`);
    await program.evaluate(`it.setsockopt(socket.${group})`);
    await expect(handOver()).rejects.toThrow('a socket has joined a multicast group');
  }
  program.end();
});

withTun('delivers datagrams to a process across migrations', async () => {
  const [firstNode, secondNode] = nodes;
  const client = createSocket('udp4').bind(0, '127.0.0.1');
  await once(client, 'listening');
  const bind = (port: string): string =>
    `it = socket.socket(type=socket.SOCK_DGRAM); it.bind(('127.0.0.1', ${port}))`;
  const answer = 'data, who = it.recvfrom(99); it.sendto(data + b" heard", who)';
  const received = async (program: Program): Promise<string> => {
    const message = once(client, 'message') as Promise<[Buffer]>;
    await program.evaluate(answer);
    return String((await message)[0]);
  };
  const sendAndEcho = (program: Program, port: string): Promise<string> => {
    client.send('hello', Number(port), '127.0.0.1');
    return received(program);
  };
  const first = await Program.start();
  await first.evaluate(bind('0'));
  const port = await first.evaluate('it.getsockname()[1]');
  client.send('early', Number(port), '127.0.0.1');
  await shareSocket(first, firstNode);
  const second = await Program.start(firstNode);
  await second.evaluate(bind(port));
  firstNode.settle(true);
  first.end();
  expect(await received(second)).toBe('early heard');
  expect(await sendAndEcho(second, port)).toBe('hello heard');
  await detachSocket(second, firstNode, secondNode);
  const third = await Program.start(secondNode);
  await third.evaluate(bind(port));
  secondNode.settle(true);
  firstNode.settle(false);
  second.end();
  expect(await sendAndEcho(third, port)).toBe('hello heard');
  third.end();
  client.close();
});
