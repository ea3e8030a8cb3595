// Tests the fixed limits on the values in a local user's request. Needs no lab.
import { once } from 'node:events';
import { connect as connectHttp, type ClientHttp2Session } from 'node:http2';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { ServerDuplexStream, ServiceDefinition } from '@grpc/grpc-js';
import { LocalService } from '../../agent/api/services/local-service';
import type { ServiceBinding } from '../../agent/cluster/rpc/handlers';
import { uncheckedCaller } from '../../agent/platform/native/peer-credentials';
import { encodeControl } from '../../agent/platform/wire/control';
import { decodeClaims } from '../../agent/scheduling/remote-exec/program';
import { packageDefinition } from '../../proto';
import { launchClaims, programState } from '../helpers/launch-claims';
import { callUnary } from '../helpers/peer-server';
import { scratchDirectory } from '../helpers/scratch';

const TASKS = packageDefinition['krg.Tasks'] as ServiceDefinition;
const scratch = scratchDirectory();
const cleanups: (() => void)[] = [];

afterEach(() => cleanups.splice(0).forEach((cleanup) => cleanup()));
afterAll(() => scratch.remove());

async function connectAsUser(): Promise<ClientHttp2Session> {
  const Launch = (stream: ServerDuplexStream<unknown, unknown>): unknown =>
    stream.on('data', () => stream.end());
  const tasks: ServiceBinding = { service: TASKS, handlers: { Launch } };
  const service = new LocalService(() => [tasks]);
  const path = join(scratch.path, 'socket');
  const caller = uncheckedCaller({ uid: 1000, gid: 1000, pid: 0 });
  const server = createServer((socket) => service.serve(socket, caller)).listen(path);
  await once(server, 'listening');
  const session = connectHttp('http://krgd', { createConnection: () => connect(path) });
  cleanups.push(() => (session.destroy(), service.close(), server.close()));
  return session;
}

const chunkWithArguments = (count: number): Buffer =>
  TASKS['Launch']!.requestSerialize({ start: { args: Array<string>(count).fill('') } });

test('limits the values of a request', async () => {
  const session = await connectAsUser();
  const launch = (count: number): Promise<unknown> =>
    callUnary(session, '/krg.Tasks/Launch', chunkWithArguments(count));
  expect(await launch(65_536)).toMatchObject({ status: 0 });
  expect(await launch(200_000)).toMatchObject({ details: 'the message has more than 120000 values' });
});

const claimsWithArguments = (count: number): Buffer =>
  encodeControl(
    'LaunchClaims',
    launchClaims({ program: programState({ args: Array<string>(count).fill('') }) }),
  );

test("limits the strings of a remote exec's description", () => {
  expect(decodeClaims(claimsWithArguments(2 * 65_536))).toBeDefined();
  expect(decodeClaims(claimsWithArguments(200_000))).toBeUndefined();
});
