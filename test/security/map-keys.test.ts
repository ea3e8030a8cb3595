// Tests the limit on the integer keys of protobuf maps. V8 hashes such keys without a secret, so a user or a node
// could choose keys that collide, and stall the agent for 12 s with one message. Needs no lab.
import { once } from 'node:events';
import { connect as connectHttp } from 'node:http2';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { ServerDuplexStream, ServiceDefinition } from '@grpc/grpc-js';
import { LocalService } from '../../agent/api/services/local-service';
import { decodeMessage } from '../../agent/cluster/rpc/gate';
import { uncheckedCaller } from '../../agent/platform/native/peer-credentials';
import { packageDefinition } from '../../proto';
import { callUnary } from '../helpers/peer-server';
import { scratchDirectory } from '../helpers/scratch';

const LIMIT = 2048;
const TOO_MANY = `the message has more than ${LIMIT} integer keys`;
const TASKS = packageDefinition['krg.Tasks'] as ServiceDefinition;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Encodes the first message of a task, with `count` keys in one of its maps. */
function chunkWith(map: string, count: number, prefix = ''): Buffer {
  const entries = Array.from({ length: count }, (_, key) => [`${prefix}${key}`, 'x'] as const);
  return TASKS['Launch']!.requestSerialize({ start: { [map]: Object.fromEntries(entries) } });
}

const problemOf = (bytes: Buffer): string | undefined => {
  const decoded = decodeMessage('/krg.TaskHost/Host', 'request', bytes, { id: 2 });
  return 'problem' in decoded ? decoded.problem : undefined;
};

test.each(['groupNames', 'environment'])("rejects another node's %s with too many integer keys", (map) => {
  expect(problemOf(chunkWith(map, LIMIT))).toBeUndefined();
  expect(problemOf(chunkWith(map, LIMIT + 1))).toBe(TOO_MANY);
});

test('accepts a large environment with ordinary names', () => {
  expect(problemOf(chunkWith('environment', 2 * LIMIT, 'SERVICE_'))).toBeUndefined();
});

test.each(['groupNames', 'environment'])(
  "rejects a local user's %s with too many integer keys",
  async (map) => {
    const Launch = (stream: ServerDuplexStream<unknown, unknown>): unknown =>
      stream.on('data', () => stream.end());
    const service = new LocalService(() => [{ service: TASKS, handlers: { Launch } }]);
    const path = join(scratch.path, map);
    const caller = uncheckedCaller({ uid: 1000, gid: 1000, pid: 0 });
    const server = createServer((socket) => service.serve(socket, caller)).listen(path);
    await once(server, 'listening');
    const session = connectHttp('http://krgd', { createConnection: () => connect(path) });
    const launch = (count: number): Promise<unknown> =>
      callUnary(session, '/krg.Tasks/Launch', chunkWith(map, count));
    try {
      expect(await launch(LIMIT)).toMatchObject({ status: 0 });
      expect(await launch(LIMIT + 1)).toMatchObject({ details: TOO_MANY });
    } finally {
      session.destroy();
      service.close();
      server.close();
    }
  },
);
