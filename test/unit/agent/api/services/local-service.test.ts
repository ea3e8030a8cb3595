// Tests the authorization of the Local gRPC service, through which the CLI tools call their
// node's agent. The tests use a real connection, with recording stubs behind the service.
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectHttp, type ClientHttp2Session } from 'node:http2';
import { connect, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { uncheckedCaller } from '../../../../../agent/platform/native/peer-credentials';
import {
  LocalService,
  localServiceFactory,
  type LocalServiceDeps,
} from '../../../../../agent/api/services/local-service';
import { callUnary, recordingProxy, methodsOf, type RpcStatus } from '../../../../helpers/peer-server';

const PERMISSION_DENIED = 7;
const ROOT_ONLY = {
  Balance: 'only root may switch automatic migration on or off',
  Drain: 'only root may drain a node',
  CreateToken: 'only root may add nodes',
  ListTokens: 'only root may list join tokens',
  RevokeToken: 'only root may revoke a token',
  PendingJoins: 'only root may add nodes',
  Remove: 'only root may remove a node',
  Power: 'only root may power off or reboot nodes',
  Netboot: 'only root may manage network boot',
};
/** Methods that any user may call, unless the request sets a field that is reserved for root. */
const PARTLY_ROOT_ONLY = {
  Scheduler: 'only root may change scheduler settings',
  Checkpoint: 'only root may specify a checkpoint directory',
  Checkpoints: 'only root may specify a checkpoint directory',
  RemoveCheckpoints: 'only root may specify a checkpoint directory',
  Restart: 'only root may specify a checkpoint directory',
};
const METHODS = Object.keys(methodsOf('Local')).sort();
const directory = mkdtempSync(join(tmpdir(), 'krg-local-'));
let uid: number;
let reachedHandlers: string[];
let service: LocalService, server: Server, session: ClientHttp2Session;

beforeAll(async () => {
  service = new LocalService(
    localServiceFactory(recordingProxy((path) => void reachedHandlers.push(path)) as LocalServiceDeps),
  );
  server = createServer((socket) => service.serve(socket, uncheckedCaller({ uid, gid: uid, pid: 0 })));
  await new Promise<void>((resolve) => {
    server.listen(join(directory, 'krgd.sock'), resolve);
  });
});
beforeEach(() => {
  reachedHandlers = [];
});
afterEach(() => {
  session.destroy();
  jest.restoreAllMocks();
});
afterAll(() => {
  service.close();
  server.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Calls every method once as the UID `caller`. Returns the error message of each denied method, by name. */
async function deniedMethodsFor(caller: number, request: object): Promise<Record<string, string>> {
  uid = caller;
  session = connectHttp('http://krgd', { createConnection: () => connect(join(directory, 'krgd.sock')) });
  const replies = Object.entries(methodsOf('Local')).map(async ([method, { requestSerialize }]) => {
    const reply = await callUnary(session, `/krg.Local/${method}`, requestSerialize(request));
    return [method, reply] as const;
  });
  const isRefused = ([, { status }]: readonly [string, RpcStatus]): boolean => status === PERMISSION_DENIED;
  const refused = (await Promise.all(replies)).filter(isRefused);
  return Object.fromEntries(refused.map(([method, { details }]) => [method, details]));
}

test('denies node administration to a non-root user before any handler runs', async () => {
  const refused = await deniedMethodsFor(1000, {
    settings: [{ name: 'policy', value: 'none' }],
    directory: '/etc',
  });
  expect(refused).toEqual({ ...ROOT_ONLY, ...PARTLY_ROOT_ONLY });
  expect(reachedHandlers).toHaveLength(METHODS.length - Object.keys(refused).length);
});

test.each(['backup', 'restore', 'move'])(
  'denies a non-root user the %s of the certificate authority, and changes of addresses',
  async (action) => {
    expect(await deniedMethodsFor(1000, { action })).toEqual({
      ...ROOT_ONLY,
      Authority: 'only root may manage the certificate authority',
      Address: 'only root may change the addresses of nodes',
    });
  },
);

test('lets a non-root user read scheduler settings and use the default checkpoint directory', async () => {
  expect(await deniedMethodsFor(1000, {})).toEqual(ROOT_ONLY);
  expect(reachedHandlers).toHaveLength(METHODS.length - Object.keys(ROOT_ONLY).length);
});

test('lets root call every method', async () => {
  expect(
    await deniedMethodsFor(0, { settings: [{ name: 'policy', value: 'none' }], directory: '/etc' }),
  ).toEqual({});
  expect(reachedHandlers).toHaveLength(METHODS.length);
});
