// Tests a single SWIM failure detector, event by event: its own probes, indirect probes for other nodes, and
// its reaction to connection resets and to its own stalls. A helper is a node that pings a target on another
// node's behalf (SWIM's ping-req).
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
  test('pings one member per period, alternating between the ring successor and a round-robin of all members', () => {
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

  test('asks three helpers to ping a silent member, and suspects the member when they fail too', () => {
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
      `node ${silent} did not answer a probe from node 1 or indirect probes through node `,
    );
    // Each nack from a helper counts as a confirmation of the suspicion.
    expect(driver.state.suspicions[0]?.suspectedBy).toEqual([1, ...helpers.map(({ to }) => to)]);
    // All helpers replied, so this node's own connectivity is fine.
    expect(isDegraded(driver.state)).toBe(false);
  });

  test.each([
    ['restarted its agent', { bootEpoch: 2 }],
    ['refuted a suspicion', { incarnation: 1 }],
  ])('does not suspect a member for a ping that was lost before the member %s', (_, update) => {
    const driver = new DetectorDriver(2);
    driver.advance(250);
    expect(driver.state.probes).toMatchObject([{ target: 2 }]);
    driver.receive(2, rumor(anUpdate(2, update)));
    driver.clearEffects();
    driver.advance(500);
    expect(driver.changes()).toEqual([]);
    driver.advance(1_500); // a later ping is lost too
    expect(driver.changes()).toMatchObject([{ nodeId: 2, status: 'suspect' }]);
  });

  test('retransmits an unanswered ping once, with the same sequence number', () => {
    const driver = new DetectorDriver(6);
    driver.advance(250);
    driver.advance(31);
    const [first] = driver.sent('ping');
    expect(driver.sent('ping')).toHaveLength(1);
    driver.advance(100);
    expect(driver.sent('ping')).toEqual([first, first]);
  });

  test('accepts an ack that a helper relays', () => {
    const driver = new DetectorDriver(6);
    driver.advance(250);
    driver.advance(250);
    const { to, seq } = driver.sent('ping-req')[0] ?? { to: 0, seq: 0 };
    driver.receive(to, { kind: 'ack', seq, updates: [] });
    driver.advance(250);
    expect(driver.changes()).toEqual([]);
  });

  test('worsens the local health score for each silent helper, which slows probing', () => {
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

  test('puts a suspicion first among the updates sent to the suspect', () => {
    const driver = new DetectorDriver(12);
    driver.receive(3, rumor(...[4, 5, 6, 7, 8, 9, 10, 11, 12].map((id) => anUpdate(id, { incarnation: 1 }))));
    driver.clearEffects();
    driver.receive(3, rumor(anUpdate(2, { status: 'suspect', by: 3 })));
    driver.receive(2, { kind: 'ping', seq: 7, updates: [] });
    const ack = driver.sent('ack')[0];
    expect(ack).toMatchObject({ to: 2, seq: 7 });
    expect(ack?.updates[0]).toMatchObject({ nodeId: 2, status: 'suspect' });
    expect(ack?.updates).toHaveLength(8);
  });
});

describe('serving other nodes', () => {
  test('acknowledges a ping from any sender', () => {
    const driver = new DetectorDriver(3);
    driver.receive(99, { kind: 'ping', seq: 5, updates: [] });
    expect(driver.sent('ack')).toEqual([
      { kind: 'ack', to: 99, seq: 5, updates: driver.sent('ack')[0]?.updates },
    ]);
  });

  test('pings the target of a ping-req and relays the ack', () => {
    const driver = new DetectorDriver(3);
    driver.receive(2, { kind: 'ping-req', seq: 40, target: 3, updates: [] });
    const seq = driver.sent('ping')[0]?.seq ?? 0;
    driver.receive(3, { kind: 'ack', seq, updates: [] });
    expect(driver.sent('ack')).toMatchObject([{ to: 2, seq: 40 }]);
    driver.advance(5_000);
    expect(driver.sent('nack')).toEqual([]);
  });

  test('sends one nack before the requester times out, and still relays a late ack', () => {
    const driver = new DetectorDriver(3);
    driver.receive(2, { kind: 'ping-req', seq: 40, target: 3, updates: [] });
    const seq = driver.sent('ping')[0]?.seq ?? 0;
    driver.advance(249);
    expect(driver.sent('nack')).toMatchObject([{ to: 2, seq: 40, target: 3 }]);
    driver.receive(3, { kind: 'ack', seq, updates: [] });
    expect(driver.sent('ack')).toMatchObject([{ to: 2, seq: 40 }]);
    expect(driver.state.relays).toEqual([]);
  });

  test('serves at most maxRelays ping-reqs at a time', () => {
    const driver = new DetectorDriver(3, { maxRelays: 4 });
    for (let seq = 0; seq < 20; seq += 1)
      driver.receive(2, { kind: 'ping-req', seq, target: 3, updates: [] });
    expect(driver.sent('ping')).toHaveLength(4);
  });
});

describe('connection resets, stalls and leaving', () => {
  test('suspects and pings a node immediately when its connection is reset', () => {
    const driver = new DetectorDriver(3);
    driver.send({ kind: 'reset', nodeId: 2 });
    expect(driver.changes()).toMatchObject([
      { nodeId: 2, status: 'suspect', reason: 'the connection to node 2 was reset' },
    ]);
    expect(driver.sent('ping')).toMatchObject([{ to: 2, updates: [{ nodeId: 2, status: 'suspect' }] }]);
    expect(driver.sent('rumors').map(({ to }) => to)).toContain(3);
  });

  test('blames no member after its own stall, and gives suspects time to refute', () => {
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

  test('announces leaving to all peers immediately, and afterwards only acknowledges pings', () => {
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

describe('an initial member table shared between detectors', () => {
  const base = createMemberBase(Array.from({ length: 1_000 }, (_, index) => anUpdate(index + 1)));
  const start = (bootEpoch: number): ReturnType<typeof membershipStep> =>
    membershipStep(
      createMembership(DEFAULT_MEMBERSHIP, { nodeId: 7, bootEpoch, bootId: 'boot-7' }, 0, base),
      { kind: 'tick' },
      0,
      mulberry32(1),
    );

  test('is used without copying or announcements if the entry for this node is current', () => {
    const { state, effects } = start(1);
    expect(state.table).toBe(base);
    expect(effects).toEqual([]);
  });

  test('makes the node announce itself if its entry has an older epoch', () => {
    const { effects } = start(2);
    expect(
      effects
        .filter((effect) => effect.kind === 'send')
        .map(({ message }) => message.kind)
        .sort(),
    ).toEqual(['rumors', 'rumors', 'rumors', 'sync']);
  });

  test('is left unchanged, like all other state, by an early tick', () => {
    const { state, nextDueMs } = start(1);
    expect(membershipStep(state, { kind: 'tick' }, nextDueMs - 1, () => 0.5)).toEqual({
      state,
      effects: [],
      nextDueMs,
    });
  });
});
