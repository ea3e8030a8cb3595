// Tests, over real gRPC connections, that agents with different protocol versions exchange no work in either direction.
import { promisify } from 'node:util';
import {
  credentials,
  makeClientConstructor,
  Server,
  ServerCredentials,
  status,
  type ServiceDefinition,
  type ServiceError,
} from '@grpc/grpc-js';
import { createGatedClient, createGatedServer } from '../../../../../agent/cluster/rpc/gate';
import { unary } from '../../../../../agent/cluster/rpc/handlers';
import { callRefusal } from '../../../../../agent/cluster/rpc/peer-client';
import { packageDefinition, type PeerClient } from '../../../../../proto';
import { hasOtherProtocol, NODE_PROTOCOL } from '../../../../../proto/protocol-versions';

const CURRENT = packageDefinition['krg.Peer'] as ServiceDefinition;
const PROTOCOL_1: ServiceDefinition = Object.fromEntries(
  Object.entries(CURRENT).map(([name, method]) => [name, { ...method, path: `/krg.Peer/${name}` }]),
);
const OPTIONS = { 'grpc.enable_http_proxy': 0 };
const ROUTE = { from: 'n1', node: 'n2', endpoint: '' };

let handled: string[];
const handlerFor = (name: string) => unary(() => (handled.push(name), {}));
const HANDLERS = { Prepare: handlerFor('Prepare'), Log: handlerFor('Log') };

/** Calls Prepare, which starts a migration, and Log, which is a query. Returns the error of Prepare. */
async function callBoth(
  server: Server,
  connect: (address: string) => PeerClient,
): Promise<ServiceError | null> {
  handled = [];
  const port = await promisify(server.bindAsync.bind(server))(
    '127.0.0.1:0',
    ServerCredentials.createInsecure(),
  );
  const client = connect(`127.0.0.1:${port}`);
  const error = await new Promise<ServiceError | null>((resolve) => void client.prepare({}, resolve));
  await new Promise((resolve) => void client.log({}, resolve));
  client.close();
  server.forceShutdown();
  return error;
}

const currentServer = (): Server =>
  createGatedServer([{ service: CURRENT, handlers: HANDLERS }], () => 'node', {});
const currentClient = (address: string): PeerClient =>
  createGatedClient('Peer', 'node', address, credentials.createInsecure(), OPTIONS);

test('exchanges work with the same protocol', async () => {
  expect(await callBoth(currentServer(), currentClient)).toBeNull();
  expect(handled).toEqual(['Prepare', 'Log']);
});

test('sends no work to an agent of protocol 1, which checks no version', async () => {
  const server = new Server();
  server.addService(PROTOCOL_1, HANDLERS);
  const error = await callBoth(server, currentClient);
  expect(callRefusal(error, ROUTE, 0).code).toBe('protocol-mismatch');
  expect(handled).toEqual(['Log']);
});

test('takes no work from an agent of protocol 1, and gives that agent the reason', async () => {
  const Client = makeClientConstructor(PROTOCOL_1, 'Peer');
  const error = await callBoth(
    currentServer(),
    (address) => new Client(address, credentials.createInsecure(), OPTIONS) as unknown as PeerClient,
  );
  expect(error?.code).toBe(status.FAILED_PRECONDITION);
  expect(error?.details).toContain('exchanges no work');
  expect(handled).toEqual(['Log']);
});

test.each([
  [NODE_PROTOCOL, '9.9.9', false],
  [NODE_PROTOCOL + 1, '9.9.9', true],
  [0, '0.1.0', true],
  [0, '0.2.0', false], // passed on by an agent of 0.1.0
])('judges facts with protocol %d and version %s as incompatible: %s', (protocol, agentVersion, expected) => {
  expect(hasOtherProtocol({ protocol, agentVersion })).toBe(expected);
});
