// Tests that an untrusted node cannot exhaust its home's CPU or memory by repeating frames on a relay.
import { EventEmitter } from 'node:events';
import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { budgetOf } from '../../agent/cluster/rpc/peer-budget';
import { RelaySocket } from '../../agent/cluster/rpc/relay-socket';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { encodeFrame, FRAME, ReceivedFrame } from '../../agent/platform/native/frames';

const payload = Buffer.from(Uint32Array.of(process.pid, 0).buffer);

test('charges an untrusted node the CPU time that its frames take', () => {
  const [budget, costMs] = [budgetOf({ id: 200, isUntrusted: true }), 20];
  const charge = jest.spyOn(budget, 'charge');
  const socket = new Socket();
  const relay = new RelaySocket(socket as TLSSocket, budget, false);
  relay.on('frame', () => {
    const before = process.cpuUsage();
    while (process.cpuUsage(before).user < costMs * 1000) continue;
  });
  socket.emit('data', encodeFrame(FRAME.stopped, payload));
  relay.close();
  expect(charge.mock.calls.reduce((sum, [ms]) => sum + ms, 0)).toBeGreaterThanOrEqual(costMs);
});

test('tells a deputy only once to keep O_APPEND, however often the exit is reported', async () => {
  const sent: number[] = [];
  const relay = Object.assign(new EventEmitter(), { send: () => true });
  const deputy = Object.assign(new EventEmitter(), {
    send: (type: number) => sent.push(type),
    forward: () => true,
  });
  const channels = [{ id: 1, pid: process.pid, kind: 'file', shared: true, key: 'log' }];
  const tree = new RemoteTree(
    { pid: process.pid, pids: [process.pid], channels, generation: 1, migrationId: '1' } as never,
    { open: () => Promise.resolve(deputy) } as never,
    { has: () => true },
    { relay: () => relay } as never,
    { remote_timeout_s: 60 },
    {} as never,
  );
  await tree.connectDeputies(() => false);
  tree.resume();
  for (const type of [FRAME.joined, FRAME.exit, FRAME.exit, FRAME.exit])
    relay.emit('frame', new ReceivedFrame(type, [encodeFrame(type, payload)]));
  expect(sent.filter((type) => type === FRAME.keepAppend)).toHaveLength(1);
});
