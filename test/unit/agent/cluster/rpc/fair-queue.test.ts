// Tests the fair queue, which starts concurrent RPCs one at a time and alternates between callers.
import { EventEmitter } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import type { UntypedServiceImplementation } from '@grpc/grpc-js';
import { guardCaller } from '../../../../../agent/api/services/caller-guard';
import type { LocalCaller } from '../../../../../agent/platform/native/peer-credentials';
import { guardHandlers } from '../../../../../agent/cluster/rpc/handlers';
import { awaitUserTurn, enqueueFairly } from '../../../../../agent/cluster/rpc/fair-queue';

test('starts one call per event loop iteration, round-robin between callers', async () => {
  const started: string[] = [];
  for (const call of ['a1', 'a2', 'a3', 'b1', 'c1', 'b2'])
    enqueueFairly(call.slice(0, 1), () => void started.push(call));
  expect(started).toEqual([]);
  await turn();
  expect(started).toEqual(['a1']);
  for (let remaining = 5; remaining > 0; remaining--) await turn();
  expect(started).toEqual(['a1', 'b1', 'c1', 'a2', 'b2', 'a3']);
});

// Replies become ready simultaneously when many callers have requested the same list. Each reply is
// serialized separately, so delivering all replies at once would block the event loop.
test('delivers simultaneously ready replies one at a time', async () => {
  const ready: (() => void)[] = [];
  const delivered: number[] = [];
  const queueCallback = (_call: unknown, callback: () => void): void => void ready.push(callback);
  const handlers = { List: queueCallback } as unknown as UntypedServiceImplementation;
  const { List } = guardHandlers({ service: {}, handlers }, 'a') as unknown as Record<
    string,
    typeof queueCallback
  >;
  for (const index of [1, 2, 3])
    List?.(Object.assign(new EventEmitter(), { cancelled: false }), () => void delivered.push(index));
  while (ready.length < 3) await turn();
  for (const callback of ready) callback();
  expect(delivered).toEqual([]);
  await turn();
  expect(delivered).toEqual([1]);
});

test('ends the wait for a turn when the request is canceled', async () => {
  const connection = new EventEmitter();
  const order: string[] = [];
  const earlier = awaitUserTurn(1000).then(() => order.push('earlier'));
  const canceled = awaitUserTurn(1000, (cancel) => connection.once('close', cancel)).then(() =>
    order.push('canceled'),
  );
  connection.emit('close');
  await Promise.all([earlier, canceled]);
  expect(order).toEqual(['canceled', 'earlier']);
});

// The check of a caller waits for a helper process, so many calls can pass the check together.
test('starts local calls one at a time after the check of the caller', async () => {
  let startedCount = 0;
  const caller = { limitsUid: 1000, whyDenied: () => Promise.resolve(undefined) } as unknown as LocalCaller;
  const { handlers } = guardCaller({ service: {}, handlers: { Nodes: () => void startedCount++ } }, caller);
  const call = handlers['Nodes'] as (call: object) => void;
  for (let count = 0; count < 3; count++) call({ request: {}, cancelled: false });
  const counts = new Set<number>();
  for (; startedCount < 3; await turn()) counts.add(startedCount);
  expect([...counts]).toEqual([0, 1, 2]);
});
