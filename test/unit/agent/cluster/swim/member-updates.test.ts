// Tests how a single SWIM failure detector applies the updates that it receives, and how the detector refutes
// false updates about its own node. An epoch identifies one run of an agent. Within an epoch, a node
// increments its incarnation number to refute a suspicion.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { isDegraded, selfUpdate, statusOf } from '../../../../../agent/cluster/swim/state';
import { anUpdate, DetectorDriver } from './fixtures';

const rumor = (...updates: MemberUpdate[]): { kind: 'rumors'; updates: MemberUpdate[] } => ({
  kind: 'rumors',
  updates,
});

test('refutes a suspicion of itself immediately with a higher incarnation, and becomes degraded', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'suspect', by: 2 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', incarnation: 1 });
  expect(driver.sent('rumors')[0]?.updates[0]).toMatchObject({ nodeId: 1, status: 'alive', incarnation: 1 });
  expect(isDegraded(driver.state)).toBe(true);
  // This update concerns the old incarnation, so it is already refuted.
  driver.receive(2, rumor(anUpdate(1, { status: 'dead', by: 2 })));
  expect(selfUpdate(driver.state).incarnation).toBe(1);
});

test('corrects a peer directly if the peer repeats a long-refuted accusation', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'suspect', by: 2 })));
  driver.advance(5_000);
  expect(driver.state.rumors.some(({ update }) => update.nodeId === 1)).toBe(false);
  driver.clearEffects();
  driver.receive(3, { kind: 'ping', seq: 1, updates: [anUpdate(1, { status: 'dead', by: 3 })] });
  expect(driver.sent('rumors')).toEqual([{ kind: 'rumors', to: 3, updates: [selfUpdate(driver.state)] }]);
  driver.clearEffects();
  driver.receive(3, { kind: 'ping', seq: 2, updates: [anUpdate(1)] }); // a stale `alive` needs no correction
  expect(driver.sent('rumors')).toEqual([]);
});

test('refutes a leave message from its previous run, even one with a higher epoch', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'left', bootEpoch: 77, incarnation: 3 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', bootEpoch: 77, incarnation: 4 });
  expect(isDegraded(driver.state)).toBe(false);
});

test('starts a new epoch when the incarnation number would overflow', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'left', bootEpoch: 77, incarnation: 2 ** 32 - 1 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', bootEpoch: 78, incarnation: 0 });
});

test('declares a suspect dead after the timeout, and revives it on a late refutation', () => {
  const driver = new DetectorDriver(3);
  driver.receive(3, rumor(anUpdate(2, { status: 'suspect', by: 3 })));
  driver.advance(1_500);
  expect(statusOf(driver.state, 2)).toBe('suspect');
  driver.advance(200);
  expect(statusOf(driver.state, 2)).toBe('dead');
  expect(driver.changes().at(-1)?.reason).toMatch(
    /^node 2 did not refute the suspicion of node [13]( and node [13])? within 1\.\d s$/,
  );
  driver.receive(2, rumor(anUpdate(2, { incarnation: 1 })));
  expect(driver.changes().at(-1)).toMatchObject({
    nodeId: 2,
    status: 'alive',
    previous: 'dead',
    rebooted: false,
  });
  // Node 2 may have been cut off by a network partition, so the detector requests a full state exchange.
  expect(driver.sent('sync').at(-1)).toMatchObject({ to: 2, wantsReply: true });
});

test('shortens a suspicion to the minimum after three confirmations', () => {
  const driver = new DetectorDriver(6);
  for (const by of [3, 4, 4, 5, 6]) driver.receive(by, rumor(anUpdate(2, { status: 'suspect', by })));
  expect(driver.state.suspicions[0]).toMatchObject({
    nodeId: 2,
    suspectedBy: [3, 4, 5, 6],
    deadAtMs: 1_500 + DEFAULT_MEMBERSHIP.suspicionGraceMs,
  });
});

test('pings a suspect once more before declaring it dead, in case its refutation was missed', () => {
  const driver = new DetectorDriver(6);
  for (const by of [3, 4, 5, 6]) driver.receive(by, rumor(anUpdate(2, { status: 'suspect', by })));
  driver.advance(1_500 + DEFAULT_MEMBERSHIP.suspicionGraceMs - DEFAULT_MEMBERSHIP.probeTimeoutMs - 1);
  driver.clearEffects();
  driver.advance(1);
  expect(driver.sent('ping').filter(({ to }) => to === 2)).toMatchObject([
    { updates: [{ nodeId: 2, status: 'suspect' }] },
  ]);
  driver.receive(2, rumor(anUpdate(2, { incarnation: 1 })));
  driver.advance(500);
  expect(statusOf(driver.state, 2)).toBe('alive');
});

test('reports a reboot for a new boot ID, but not for a new epoch alone', () => {
  const driver = new DetectorDriver(3);
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 2 })));
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 3, bootId: 'another' })));
  expect(driver.changes()).toMatchObject([
    { status: 'alive', previous: 'alive', rebooted: false },
    { status: 'alive', previous: 'alive', rebooted: true },
  ]);
});

test('neither probes nor suspects a node that has left, until the node restarts', () => {
  const driver = new DetectorDriver(2);
  driver.receive(2, rumor(anUpdate(2, { status: 'left' })));
  driver.clearEffects();
  driver.send({ kind: 'reset', nodeId: 2 });
  driver.advance(20_000);
  expect([driver.sent('ping'), driver.changes()]).toEqual([[], []]);
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 2 })));
  expect(statusOf(driver.state, 2)).toBe('alive');
});

test('downgrades dead to suspect in a full state exchange', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, {
    kind: 'sync',
    wantsReply: true,
    members: [anUpdate(3, { status: 'dead', by: 2 }), anUpdate(4, { status: 'left' })],
  });
  expect([statusOf(driver.state, 3), statusOf(driver.state, 4)]).toEqual(['suspect', 'left']);
  expect(driver.sent('sync')).toMatchObject([{ to: 2, wantsReply: false }]);
});

test('ignores invalid updates in a message', () => {
  const driver = new DetectorDriver(3);
  driver.receive(
    2,
    rumor(
      anUpdate(2, { incarnation: Number.NaN }),
      anUpdate(1e9),
      anUpdate(3, { status: 'gone' as 'dead' }),
      anUpdate(3, { incarnation: 1 }),
    ),
  );
  expect([driver.changes(), driver.state.table.counts]).toEqual([
    [],
    { alive: 3, suspect: 0, dead: 0, left: 0 },
  ]);
});

test('adds unknown nodes unless acceptUnknownNodes is false', () => {
  const open = new DetectorDriver(2);
  const closed = new DetectorDriver(2, { acceptUnknownNodes: false });
  for (const driver of [open, closed]) driver.receive(2, rumor(anUpdate(9)));
  expect([statusOf(open.state, 9), statusOf(closed.state, 9)]).toEqual(['alive', undefined]);
});

test('marks a node as left when the node is removed from the configuration', () => {
  const driver = new DetectorDriver(3);
  driver.send({ kind: 'known', nodeIds: [1, 2] });
  expect(driver.changes()).toMatchObject([
    { nodeId: 3, status: 'left', reason: 'node 3 is no longer in the configuration' },
  ]);
});
