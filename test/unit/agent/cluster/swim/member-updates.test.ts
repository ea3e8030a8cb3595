// What one failure detector believes of what it hears, and what it says against it.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { isDegraded, selfUpdate, statusOf } from '../../../../../agent/cluster/swim/state';
import { anUpdate, DetectorDriver } from './fixtures';

const rumor = (...updates: MemberUpdate[]): { kind: 'rumors'; updates: MemberUpdate[] } => ({
  kind: 'rumors',
  updates,
});

test('a suspicion of ourselves is refuted by a higher incarnation, at once, and counts against our health', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'suspect', by: 2 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', generation: 1 });
  expect(driver.sent('rumors')[0]?.updates[0]).toMatchObject({ nodeId: 1, status: 'alive', generation: 1 });
  expect(isDegraded(driver.state)).toBe(true);
  driver.receive(2, rumor(anUpdate(1, { status: 'dead', by: 2 }))); // of the old incarnation: refuted already
  expect(selfUpdate(driver.state).generation).toBe(1);
});

test('who still believes what was refuted long ago is told so directly', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'suspect', by: 2 })));
  driver.advance(5_000);
  expect(driver.state.rumors.some(({ update }) => update.nodeId === 1)).toBe(false);
  driver.clearEffects();
  driver.receive(3, { kind: 'ping', seq: 1, updates: [anUpdate(1, { status: 'dead', by: 3 })] });
  expect(driver.sent('rumors')).toEqual([{ kind: 'rumors', to: 3, updates: [selfUpdate(driver.state)] }]);
  driver.clearEffects();
  driver.receive(3, { kind: 'ping', seq: 2, updates: [anUpdate(1)] }); // an old good word does no harm
  expect(driver.sent('rumors')).toEqual([]);
});

test('a goodbye of our own earlier life, even from a clock that was ahead, does not stick', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'left', bootEpoch: 77, generation: 3 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', bootEpoch: 77, generation: 4 });
  expect(isDegraded(driver.state)).toBe(false);
});

test('where there is no higher incarnation a new epoch begins', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, rumor(anUpdate(1, { status: 'left', bootEpoch: 77, generation: 2 ** 32 - 1 })));
  expect(selfUpdate(driver.state)).toMatchObject({ status: 'alive', bootEpoch: 78, generation: 0 });
});

test('a suspect is dead when it has not objected, and alive again when it does, however late', () => {
  const driver = new DetectorDriver(3);
  driver.receive(3, rumor(anUpdate(2, { status: 'suspect', by: 3 })));
  driver.advance(1_500);
  expect(statusOf(driver.state, 2)).toBe('suspect');
  driver.advance(200);
  expect(statusOf(driver.state, 2)).toBe('dead');
  expect(driver.changes().at(-1)?.reason).toMatch(
    /^node 2 did not refute the suspicion of nodes? [13, and]+ within 1\.\d s$/,
  );
  driver.receive(2, rumor(anUpdate(2, { generation: 1 })));
  expect(driver.changes().at(-1)).toMatchObject({
    nodeId: 2,
    status: 'alive',
    previous: 'dead',
    rebooted: false,
  });
  expect(driver.sent('sync').at(-1)).toMatchObject({ to: 2, wantsReply: true }); // cut off: compare all
});

test('three who confirm shorten the suspicion to the least', () => {
  const driver = new DetectorDriver(6);
  for (const by of [3, 4, 4, 5, 6]) driver.receive(by, rumor(anUpdate(2, { status: 'suspect', by })));
  expect(driver.state.suspicions[0]).toMatchObject({
    nodeId: 2,
    suspectedBy: [3, 4, 5, 6],
    deadAtMs: 1_500 + DEFAULT_MEMBERSHIP.suspicionGraceMs,
  });
});

test('who is about to be declared dead is asked a last time: the others may have heard its objection', () => {
  const driver = new DetectorDriver(6);
  for (const by of [3, 4, 5, 6]) driver.receive(by, rumor(anUpdate(2, { status: 'suspect', by })));
  driver.advance(1_500 + DEFAULT_MEMBERSHIP.suspicionGraceMs - DEFAULT_MEMBERSHIP.probeTimeoutMs - 1);
  driver.clearEffects();
  driver.advance(1);
  expect(driver.sent('ping').filter(({ to }) => to === 2)).toMatchObject([
    { updates: [{ nodeId: 2, status: 'suspect' }] },
  ]);
  driver.receive(2, rumor(anUpdate(2, { generation: 1 })));
  driver.advance(500);
  expect(statusOf(driver.state, 2)).toBe('alive');
});

test('a new boot id means that it was rebooted, a new start alone does not', () => {
  const driver = new DetectorDriver(3);
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 2 })));
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 3, bootId: 'another' })));
  expect(driver.changes()).toMatchObject([
    { status: 'alive', previous: 'alive', rebooted: false },
    { status: 'alive', previous: 'alive', rebooted: true },
  ]);
});

test('who said goodbye is not probed, not suspected, and back with its next start', () => {
  const driver = new DetectorDriver(2);
  driver.receive(2, rumor(anUpdate(2, { status: 'left' })));
  driver.clearEffects();
  driver.send({ kind: 'reset', nodeId: 2 });
  driver.advance(20_000);
  expect([driver.sent('ping'), driver.changes()]).toEqual([[], []]);
  driver.receive(2, rumor(anUpdate(2, { bootEpoch: 2 })));
  expect(statusOf(driver.state, 2)).toBe('alive');
});

test('whom a peer believes dead is only suspected when it is told in an exchange of everything', () => {
  const driver = new DetectorDriver(4);
  driver.receive(2, {
    kind: 'sync',
    wantsReply: true,
    members: [anUpdate(3, { status: 'dead', by: 2 }), anUpdate(4, { status: 'left' })],
  });
  expect([statusOf(driver.state, 3), statusOf(driver.state, 4)]).toEqual(['suspect', 'left']);
  expect(driver.sent('sync')).toMatchObject([{ to: 2, wantsReply: false }]);
});

test('nonsense in a message is passed over', () => {
  const driver = new DetectorDriver(3);
  driver.receive(
    2,
    rumor(
      anUpdate(2, { generation: Number.NaN }),
      anUpdate(1e9),
      anUpdate(3, { status: 'gone' as 'dead' }),
      anUpdate(3, { generation: 1 }),
    ),
  );
  expect([driver.changes(), driver.state.table.counts]).toEqual([
    [],
    { alive: 3, suspect: 0, dead: 0, left: 0 },
  ]);
});

test('strangers are taken in, unless the configuration is to have the only word', () => {
  const open = new DetectorDriver(2);
  const closed = new DetectorDriver(2, { acceptUnknownNodes: false });
  for (const driver of [open, closed]) driver.receive(2, rumor(anUpdate(9)));
  expect([statusOf(open.state, 9), statusOf(closed.state, 9)]).toEqual(['alive', undefined]);
});

test('who is taken out of the configuration has left', () => {
  const driver = new DetectorDriver(3);
  driver.send({ kind: 'known', nodeIds: [1, 2] });
  expect(driver.changes()).toMatchObject([
    { nodeId: 3, status: 'left', reason: 'node 3 is no longer in the configuration' },
  ]);
});
