// Tests the limits that all untrusted nodes share, because one attacker can control a classroom of such nodes.
import { once } from 'node:events';
import { connect, createServer, type ClientHttp2Session, type ServerHttp2Stream } from 'node:http2';
import { createServer as createTcpServer, Socket, type AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { credentials } from '@grpc/grpc-js';
import { chargeConnection } from '../../agent/cluster/rpc/connection-quota';
import { createGatedClient } from '../../agent/cluster/rpc/gate';
import { budgetOf, type PeerBudget, type Sender } from '../../agent/cluster/rpc/peer-budget';
import { RpcServer } from '../../agent/cluster/rpc/rpc-server';
import type { Logger } from '../../agent/platform/daemon/log';
import { packageDefinition } from '../../proto';
import { eventually } from '../helpers/eventually';

const MIB = 1 << 20;
/** The size and the cost of a roster with the largest number of invalid entries. */
const ROSTER = { bytes: 200_000, ms: 470 };
const EMPTY_MESSAGE = Buffer.alloc(5);

const classroom = (firstId: number): Sender[] =>
  Array.from({ length: 30 }, (_none, index) => ({ id: firstId + index, isUntrusted: true }));

afterEach(() => {
  jest.restoreAllMocks();
  jest.useRealTimers();
});

test('limits the memory of all untrusted nodes together, but leaves a share for each', () => {
  const budgets = classroom(10).map((sender) => budgetOf(sender));
  const holders = budgets.filter((budget) => budget.reserve(64 * MIB));
  const [quietNode, unknownMachine] = [budgets.at(-1) as PeerBudget, budgetOf({ unknownAt: '10.0.0.9' })];
  expect(holders).toHaveLength(4);
  expect([quietNode.reserve(2 * MIB), quietNode.reserve(2 * MIB)]).toEqual([true, false]);
  expect([budgetOf({ id: 1 }).reserve(64 * MIB), unknownMachine.reserve(MIB)]).toEqual([true, true]);
  for (const budget of holders) budget.release(64 * MIB);
  expect(quietNode.reserve(64 * MIB)).toBe(true);
  quietNode.release(66 * MIB);
});

test('processes the replies of many nodes in separate turns, even if their statuses arrive together', async () => {
  const senders = classroom(50);
  const unfinished: ServerHttp2Stream[] = [];
  const server = createServer().listen(0, '127.0.0.1');
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined).resume();
    stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true });
    stream.on('wantTrailers', () => unfinished.push(stream)).end(EMPTY_MESSAGE);
  });
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const options = { 'grpc.enable_http_proxy': 0, 'grpc.use_local_subchannel_pool': 1 };
  const clients = senders.map((sender) =>
    createGatedClient('Peer', sender, address, credentials.createInsecure(), options),
  );
  const decodings = senders.map((sender) => jest.spyOn(budgetOf(sender), 'measure'));
  let [repliesInTurn, maxRepliesInTurn] = [0, 0];
  const calls = clients.map(async (client, index) => {
    const error = await new Promise((resolve) => client.locate({}, resolve));
    budgetOf(senders[index] as Sender).charge(ROSTER.ms);
    if (repliesInTurn++ === 0) setImmediate(() => (repliesInTurn = 0));
    maxRepliesInTurn = Math.max(maxRepliesInTurn, repliesInTurn);
    return error;
  });
  try {
    const areDecoded = (): boolean =>
      unfinished.length === senders.length && decodings.every(({ mock }) => mock.calls.length > 0);
    await eventually(() => Promise.resolve(areDecoded()), Boolean);
    for (const stream of unfinished) stream.sendTrailers({ 'grpc-status': 0 });
    expect(await Promise.all(calls)).toEqual(senders.map(() => null));
    expect(maxRepliesInTurn).toBeLessThanOrEqual(5);
  } finally {
    for (const client of clients) client.close();
    server.close();
  }
}, 60_000);

describe('the quota of connections and streams', () => {
  const log = { error: () => undefined } as unknown as Logger;
  const asTls = (socket: Socket): TLSSocket =>
    Object.assign(socket, { getPeerCertificate: () => ({}) }) as TLSSocket;

  test('also counts the calls of unknown methods, whose answers the peer does not read', async () => {
    const server = new RpcServer([{ service: packageDefinition['krg.Peer'] ?? {}, handlers: {} }], [], log);
    const accepted: Socket[] = [];
    const listener = createTcpServer((socket) => {
      accepted.push(socket);
      server.accept(asTls(socket), { id: 240, isUntrusted: true });
    });
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    const sessions: ClientHttp2Session[] = [];
    try {
      // Each connection stays below the limit of 512 concurrent streams.
      while (sessions.length < 3) {
        const session = connect(`http://127.0.0.1:${(listener.address() as AddressInfo).port}`).on(
          'error',
          () => undefined,
        );
        sessions.push(session);
        await once(session, 'localSettings');
        const socket = accepted.at(-1) as Socket;
        const arrival = once(socket, 'data');
        socket.write = () => false; // as if the send buffer were full
        for (let call = 0; call < 450; call++)
          session
            .request({ ':method': 'POST', 'content-type': 'application/grpc' })
            .on('error', () => undefined);
        await arrival;
      }
      await eventually(() => Promise.resolve(accepted.some(({ destroyed }) => destroyed)), Boolean, 10_000);
    } finally {
      for (const each of [...sessions, ...accepted]) each.destroy();
      server.close();
      listener.close();
    }
  }, 60_000);

  test('limits the connections of all nodes together, but leaves a share for each', async () => {
    await nextTurn(); // the connections of the previous test close
    const open = (sender: Sender, count: number): Socket[] =>
      Array.from({ length: count }, () => new Socket()).filter(
        (socket) => (chargeConnection(socket, sender), !socket.destroyed),
      );
    const sockets = classroom(10).flatMap((sender) => open(sender, 128));
    const ofQuietNode = open({ id: 241, isUntrusted: true }, 4);
    expect([sockets.length < 1700, ofQuietNode.length]).toEqual([true, 4]);
    for (const socket of [...sockets, ...ofQuietNode]) socket.destroy();
  });
});

// Must be the last test, because the fake clock leaves the shared budget with a debt in the future.
test("gives many nodes half of the time, and does not delay a quiet node's small messages", async () => {
  await nextTurn(); // ends the group's last real turn
  const realNowMs = performance.now();
  jest.useFakeTimers();
  jest.advanceTimersByTime(realNowMs + 60_000); // the earlier tests have left debts
  let [spentMs, isAttacking] = [0, true];
  const sendRoster = (budget: PeerBudget): void =>
    void budget.admit(ROSTER.bytes, () => {
      budget.charge(ROSTER.ms);
      spentMs += ROSTER.ms;
      if (isAttacking) setTimeout(() => sendRoster(budget), 1);
    });
  for (const sender of classroom(100)) sendRoster(budgetOf(sender));
  const [quietNode, seconds] = [budgetOf({ id: 200, isUntrusted: true }), 120];
  for (let second = 0; second < seconds; second++) {
    const gossip = jest.fn();
    quietNode.admit(500, gossip);
    jest.advanceTimersByTime(5);
    expect(gossip).toHaveBeenCalled();
    jest.advanceTimersByTime(995);
  }
  expect(spentMs / (1000 * seconds)).toBeCloseTo(0.5, 1);
  isAttacking = false;
  jest.runAllTimers();
});
