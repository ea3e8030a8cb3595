// Tests how the RPC server for other agents isolates handler errors and detects dead clients. The tests pass
// the current time to the server, so no real time has to elapse.
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Readable } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { credentials, loadPackageDefinition, status, type ServiceError } from '@grpc/grpc-js';
import { awakeMs } from '../../../../../agent/platform/daemon/awake-clock';
import { RpcServer } from '../../../../../agent/cluster/rpc/rpc-server';
import type { Logger } from '../../../../../agent/platform/daemon/log';
import { packageDefinition, type PeerClient, type PeerPackage } from '../../../../../proto';

const { krg } = loadPackageDefinition(packageDefinition) as unknown as PeerPackage;
let rpcServer: RpcServer, listener: Server, client: PeerClient, socket: Socket;
let onAwait: () => void;

beforeEach(async () => {
  const handlers = {
    AwaitExit: () => onAwait(),
    Drain: (stream: Readable) =>
      stream.on('data', () => {
        throw new Error('at a message');
      }),
    Roster: (_call: unknown, callback: (error: null, reply: object) => void) => callback(null, {}),
  };
  rpcServer = new RpcServer([{ service: krg.Peer.service, handlers }], [], {
    error: () => undefined,
  } as unknown as Logger);
  listener = createServer((connection) => {
    socket = connection;
    rpcServer.accept(Object.assign(connection, { getPeerCertificate: () => ({}) }) as TLSSocket, 'node');
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  client = new krg.Peer(
    `127.0.0.1:${(listener.address() as AddressInfo).port}`,
    credentials.createInsecure(),
  );
});

afterEach(() => {
  client.close();
  rpcServer.close();
  socket.destroy();
  listener.close();
});

test('fails only the call whose handler throws, whether at the start or on a stream message', async () => {
  onAwait = () => {
    throw new Error('at once');
  };
  const failure = await new Promise<ServiceError | null>((resolve) => {
    client.awaitExit({ pid: 1 }, (error) => resolve(error));
  });
  expect(failure).toMatchObject({ code: status.INTERNAL, details: 'at once' });
  const stream = client.drain();
  stream.resume().write({});
  const [error] = (await once(stream, 'error')) as [ServiceError];
  expect(error).toMatchObject({ code: status.INTERNAL, details: 'at a message' });
  expect(await callRoster()).toBeDefined();
});

/**
 * Starts a call that is never answered. Resolves once the server has received the call, with a promise for
 * the call's eventual error.
 */
async function startPendingCall(): Promise<{ readonly end: Promise<ServiceError | null> }> {
  const arrived = new Promise<void>((resolve) => {
    onAwait = resolve;
  });
  const end = new Promise<ServiceError | null>((resolve) => {
    client.awaitExit({ pid: 1 }, (error) => resolve(error));
  });
  await arrived;
  return { end };
}

const callRoster = (): Promise<unknown> =>
  new Promise((resolve, reject) => {
    client.roster({}, (error, reply) => (error === null ? resolve(reply) : reject(error)));
  });

/** Runs the check for silent connections once per simulated second, as an agent does. */
function pollEverySecond(fromMs: number, seconds: number): void {
  for (let second = 0; second <= seconds; second++) rpcServer.closeSilentConnections(fromMs + 1000 * second);
}

test('closes a silent connection with an open call within eight seconds', async () => {
  const { end } = await startPendingCall();
  const nowMs = awakeMs();
  pollEverySecond(nowMs, 5);
  expect(socket.destroyed).toBe(false);
  pollEverySecond(nowMs + 6000, 2);
  expect(socket.destroyed).toBe(true);
  expect((await end)?.code).toBe(status.UNAVAILABLE);
});

test('keeps a connection that has received data in the meantime', async () => {
  await startPendingCall();
  const nowMs = awakeMs();
  pollEverySecond(nowMs, 6);
  await callRoster();
  pollEverySecond(nowMs + 7000, 5);
  expect(socket.destroyed).toBe(false);
});

test('keeps a connection without open calls indefinitely', async () => {
  await callRoster();
  pollEverySecond(awakeMs(), 3600);
  expect(socket.destroyed).toBe(false);
  await callRoster();
});
