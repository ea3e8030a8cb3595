// One failure detector, event by event: whom it probes and serves, and what it does when it or a connection
// fails.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import type { MemberUpdate } from '../../../../../agent/cluster/swim/messages';
import { createMemberBase } from '../../../../../agent/cluster/swim/member-table';
import { membershipStep } from '../../../../../agent/cluster/swim/failure-detector';
import { createMembership, isDegraded, selfUpdate } from '../../../../../agent/cluster/swim/state';
import { mulberry32 } from '../../../../helpers/random';
import { anUpdate, DetectorDriver } from './fixtures';

const rumor = (...updates: MemberUpdate[]): { kind: 'rumors'; updates: MemberUpdate[] } => ({
  kind: 'rumors',
  updates,
});

describe('probing', () => {
  test('one member is pinged in each period: by turns the one that is watched, and each other once in a round', () => {
    const driver = new DetectorDriver(8);
    for (let period = 0; period < 14; period += 1) {
      driver.advance(period === 0 ? 250 : 500);
      for (const { to, seq } of driver.sent('ping').slice(-1))
        driver.receive(to, { kind: 'ack', seq, updates: [] });
    }
    const probed = driver.sent('ping').map(({ to }) => to);
    expect(new Set(probed.filter((_, period) => period % 2 === 0)).size).toBe(1);
    expect(probed.filter((_, period) => period % 2 === 1).sort()).toEqual([2, 3, 4, 5, 6, 7, 8]);
    expect(driver.state.suspicions).toEqual([]);
  });

  test('who does not answer in time is pinged by three others, and suspected when they fail, too', () => {
    const driver = new DetectorDriver(6);
    driver.advance(250);
    const ping = driver.sent('ping')[0];
    const silent = ping?.to ?? 0;
    driver.clearEffects();
    driver.advance(250);
    const helpers = driver.sent('ping-req');
    expect(helpers.map(({ target, seq }) => [target, seq])).toEqual([
      [silent, ping?.seq],
      [silent, ping?.seq],
      [silent, ping?.seq],
    ]);
    expect(new Set(helpers.map(({ to }) => to)).size).toBe(3);
    expect(helpers.map(({ to }) => to)).not.toContain(silent);
    for (const { to, seq } of helpers) driver.receive(to, { kind: 'nack', seq, target: silent, updates: [] });
    expect(driver.changes()).toEqual([]);
    driver.advance(250);
    expect(driver.changes()).toMatchObject([{ nodeId: silent, status: 'suspect', previous: 'alive' }]);
    expect(driver.changes()[0]?.reason).toContain(
      `node ${silent} did not answer a probe from node 1 or indirect probes through nodes `,
    );
    // who heard nothing either confirms it
    expect(driver.state.suspicions[0]?.suspectedBy).toEqual([1, ...helpers.map(({ to }) => to)]);
    expect(isDegraded(driver.state)).toBe(false); // all helpers answered: it is not us
  });

  test('a ping that is not answered soon is sent once more, under the same number', () => {
    const driver = new DetectorDriver(6);
    driver.advance(250);
    driver.advance(31);
    const [first] = driver.sent('ping');
    expect(driver.sent('ping')).toHaveLength(1);
    driver.advance(100);
    expect(driver.sent('ping')).toEqual([first, first]);
  });

  test('an answer by way of a helper is an answer', () => {
    const driver = new DetectorDriver(6);
    driver.advance(250);
    driver.advance(250);
    const { to, seq } = driver.sent('ping-req')[0] ?? { to: 0, seq: 0 };
    driver.receive(to, { kind: 'ack', seq, updates: [] });
    driver.advance(250);
    expect(driver.changes()).toEqual([]);
  });

  test('each helper that says nothing at all counts against our own health, and makes us slower', () => {
    const driver = new DetectorDriver(6);
    driver.advance(750);
    expect(driver.state.healthScore).toBe(3);
    const { seq, target, failsAtMs } = driver.state.probes[0] ?? { seq: 0, target: 0, failsAtMs: 0 };
    expect(failsAtMs - driver.now).toBe(2_000);
    driver.clearEffects();
    driver.advance(499);
    expect(driver.sent('ping-req')).toEqual([]);
    driver.receive(target, { kind: 'ack', seq, updates: [] });
    expect(driver.state.healthScore).toBe(2);
  });

  test('the suspect is told first of all, in a ping of its own', () => {
    const driver = new DetectorDriver(12);
    driver.receive(3, rumor(...[4, 5, 6, 7, 8, 9, 10, 11, 12].map((id) => anUpdate(id, { generation: 1 }))));
    driver.clearEffects();
    driver.receive(3, rumor(anUpdate(2, { status: 'suspect', by: 3 })));
    driver.receive(2, { kind: 'ping', seq: 7, updates: [] });
    const ack = driver.sent('ack')[0];
    expect(ack).toMatchObject({ to: 2, seq: 7 });
    expect(ack?.updates[0]).toMatchObject({ nodeId: 2, status: 'suspect' });
    expect(ack?.updates).toHaveLength(8);
  });
});

describe('serving others', () => {
  test('a ping is answered, whoever sends it', () => {
    const driver = new DetectorDriver(3);
    driver.receive(99, { kind: 'ping', seq: 5, updates: [] });
    expect(driver.sent('ack')).toEqual([
      { kind: 'ack', to: 99, seq: 5, updates: driver.sent('ack')[0]?.updates },
    ]);
  });

  test('a ping on behalf of another is passed on, and so is the answer', () => {
    const driver = new DetectorDriver(3);
    driver.receive(2, { kind: 'ping-req', seq: 40, target: 3, updates: [] });
    const seq = driver.sent('ping')[0]?.seq ?? 0;
    driver.receive(3, { kind: 'ack', seq, updates: [] });
    expect(driver.sent('ack')).toMatchObject([{ to: 2, seq: 40 }]);
    driver.advance(5_000);
    expect(driver.sent('nack')).toEqual([]);
  });

  test('silence is told once, before the asker gives up; a late answer is passed on all the same', () => {
    const driver = new DetectorDriver(3);
    driver.receive(2, { kind: 'ping-req', seq: 40, target: 3, updates: [] });
    const seq = driver.sent('ping')[0]?.seq ?? 0;
    driver.advance(249);
    expect(driver.sent('nack')).toMatchObject([{ to: 2, seq: 40, target: 3 }]);
    driver.receive(3, { kind: 'ack', seq, updates: [] });
    expect(driver.sent('ack')).toMatchObject([{ to: 2, seq: 40 }]);
    expect(driver.state.relays).toEqual([]);
  });

  test('no more than the bound are served at a time', () => {
    const driver = new DetectorDriver(3, { maxRelays: 4 });
    for (let seq = 0; seq < 20; seq += 1)
      driver.receive(2, { kind: 'ping-req', seq, target: 3, updates: [] });
    expect(driver.sent('ping')).toHaveLength(4);
  });
});

describe('hints and stalls', () => {
  test('a reset connection is a suspicion and a probe at once', () => {
    const driver = new DetectorDriver(3);
    driver.send({ kind: 'reset', nodeId: 2 });
    expect(driver.changes()).toMatchObject([
      { nodeId: 2, status: 'suspect', reason: 'the connection to node 2 was reset' },
    ]);
    expect(driver.sent('ping')).toMatchObject([{ to: 2, updates: [{ nodeId: 2, status: 'suspect' }] }]);
    expect(driver.sent('rumors').map(({ to }) => to)).toContain(3);
  });

  test('after a stall of our own nobody is blamed, and suspects get time to object', () => {
    const driver = new DetectorDriver(3);
    driver.advance(250);
    driver.receive(3, rumor(anUpdate(2, { status: 'suspect', by: 3 })));
    expect(driver.state.probes).toHaveLength(1);
    driver.clearEffects();
    driver.send({ kind: 'tick' }, 30_000);
    expect(driver.changes()).toEqual([]);
    expect(isDegraded(driver.state)).toBe(true);
    expect(driver.state.suspicions[0]?.deadAtMs).toBeGreaterThanOrEqual(
      driver.now + DEFAULT_MEMBERSHIP.probeIntervalMs,
    );
  });

  test('goodbye is told to all peers at once; after it pings are answered and nothing else is done', () => {
    const driver = new DetectorDriver(5);
    driver.send({ kind: 'leave' });
    expect(
      driver
        .sent('rumors')
        .map(({ to, updates }) => [to, updates[0]?.status])
        .sort(),
    ).toEqual([2, 3, 4, 5].map((to) => [to, 'left']));
    driver.clearEffects();
    driver.receive(2, { kind: 'ping', seq: 3, updates: [anUpdate(1, { status: 'suspect', by: 2 })] });
    expect(driver.sent('ack')).toHaveLength(1);
    expect(driver.state.dueMs).toBe(Infinity);
    expect(selfUpdate(driver.state).status).toBe('left');
  });
});

describe('a shared base', () => {
  const base = createMemberBase(Array.from({ length: 1_000 }, (_, index) => anUpdate(index + 1)));
  const start = (bootEpoch: number): ReturnType<typeof membershipStep> =>
    membershipStep(
      createMembership(DEFAULT_MEMBERSHIP, { nodeId: 7, bootEpoch, bootId: 'boot-7' }, 0, base),
      { kind: 'tick' },
      0,
      mulberry32(1),
    );

  test('who is in it as it is says nothing at its start and shares it', () => {
    const { state, effects } = start(1);
    expect(state.table).toBe(base);
    expect(effects).toEqual([]);
  });

  test('who is in it with an earlier life announces itself', () => {
    const { effects } = start(2);
    expect(
      effects
        .filter((effect) => effect.kind === 'send')
        .map(({ message }) => message.kind)
        .sort(),
    ).toEqual(['rumors', 'rumors', 'rumors', 'sync']);
  });

  test('a tick before it is due changes nothing at all', () => {
    const { state, nextDueMs } = start(1);
    expect(membershipStep(state, { kind: 'tick' }, nextDueMs - 1, () => 0.5)).toEqual({
      state,
      effects: [],
      nextDueMs,
    });
  });
});
