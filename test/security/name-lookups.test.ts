// Tests that the host name of an untrusted node can neither occupy all of the agent's slots for name
// lookups, nor make the agent dial thousands of addresses.
import dns from 'node:dns';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ClusterNode } from '../../agent/cluster/rpc/member-names';
import { installLookupQueue, RestrictedLookups } from '../../agent/cluster/rpc/name-lookups';
import { resolveAddress } from '../../agent/cluster/rpc/numeric-address';

const untrusted = (address: string): ClusterNode => ({
  id: 2,
  name: 'n2',
  address,
  port: 1,
  isUntrusted: true,
});

test('resolves one name of an untrusted node at a time, and skips names that the node has replaced', async () => {
  let members = [untrusted('a.test')];
  const started = new Map<string, (answer: []) => void>();
  const queue = new RestrictedLookups(
    () => members,
    (name) => new Promise((resolve) => started.set(name, resolve)),
  );
  const answers = [];
  for (const name of ['a.test', 'b.test', 'c.test']) {
    members = [untrusted(name)];
    answers.push(Promise.allSettled([queue.lookup(name, {}), queue.lookup(name, {})]));
    await nextTurn();
  }
  expect([...started.keys()]).toEqual(['a.test']);
  started.get('a.test')?.([]);
  await answers[1];
  await nextTurn();
  expect([...started.keys()]).toEqual(['a.test', 'c.test']);
});

test("queues the lookups of sockets and helpers, but not those of a trusted node's name", async () => {
  const members = [untrusted('localhost')];
  const [lookup, lookupAsync] = [dns.lookup, dns.promises.lookup];
  const queued = jest.spyOn(RestrictedLookups.prototype, 'lookup');
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  installLookupQueue(() => members);
  try {
    const socket = connect({ host: 'localhost', port: (server.address() as AddressInfo).port, family: 4 });
    await once(socket, 'connect');
    socket.destroy();
    await resolveAddress('localhost');
    members.push({ id: 3, name: 'n3', address: 'localhost', port: 1 });
    await resolveAddress('localhost');
    expect(queued).toHaveBeenCalledTimes(2);
  } finally {
    [dns.lookup, dns.promises.lookup] = [lookup, lookupAsync];
    server.close();
  }
});

test.each([
  ['an untrusted node', [untrusted('a.test')]],
  ['a former member', []],
])('dials only a few of the addresses in the DNS answer for %s', async (_holder, members) => {
  const [lookup, lookupAsync] = [dns.lookup, dns.promises.lookup];
  const answer = [
    ...Array.from({ length: 100 }, (_, index) => ({ address: `::ffff:127.0.1.${index + 1}`, family: 6 })),
    ...Array.from({ length: 100 }, (_, index) => ({ address: `127.0.0.${index + 1}`, family: 4 })),
  ];
  installLookupQueue(
    () => members,
    () => Promise.resolve(answer),
  );
  try {
    // The resolver of grpc-js makes this call.
    expect(await dns.promises.lookup('a.test', { all: true })).toEqual([
      ...answer.slice(0, 4),
      ...answer.slice(100, 104),
    ]);
    const socket = connect({ host: 'a.test', port: 1, autoSelectFamily: true });
    const [{ errors }] = (await once(socket, 'error')) as [AggregateError];
    expect(errors).toHaveLength(8);
  } finally {
    [dns.lookup, dns.promises.lookup] = [lookup, lookupAsync];
  }
});
