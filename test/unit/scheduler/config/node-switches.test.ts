// The switches of one node: who leaves it and comes to it by itself, and what others hear of it.
import { nativeRange } from '../../../../proto/pid';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { stillValid, withSetting, type Settings } from '../../../../scheduler/config/knobs';
import { ALL_OFF, SWITCH_NAMES, type NodeSwitches } from '../../../../scheduler/config/node-switches';
import { createScheduler } from '../../../../scheduler/state/state';
import { whyHere } from '../../../../scheduler/why';
import { aNode, aProcess, CONFIG, Driver, kinds, theOne } from '../fixtures';
import { refusalLike } from '../../../helpers/refusal-matchers';

const [OWN, GUEST] = [nativeRange(1).low + 1, nativeRange(2).low + 1];
const old = { load: 0.5, cpuMs: 60_000 };

/**
 * n1 with two busy processes, one of its own and a guest, beside an idle n2; everything it decides within
 * three seconds.
 */
function decided(switches: Partial<NodeSwitches>, movable = true): { driver: Driver; moved: number[] } {
  const driver = new Driver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  const decisions = [1, 2, 3].flatMap(() => [
    ...driver.hear(2, 0),
    ...driver.second([OWN, GUEST, GUEST + 1].map((pid) => aProcess(pid, { ...old, movable }))),
  ]);
  return { driver, moved: decisions.flatMap((one) => (one.kind === 'reserve' ? [one.pid] : [])) };
}

test('who leaves by itself: any, none with stay, with lstay only guests', () => {
  expect(decided({}).moved).toContain(OWN);
  expect(decided({ stay: true }).moved).toEqual([]);
  const { moved } = decided({ lstay: true });
  expect(moved.length).toBeGreaterThan(0);
  expect(moved).not.toContain(OWN);
});

test('who is kept says by what, and what would let it go', () => {
  const why = (switches: Partial<NodeSwitches>, pid: number): string => {
    const { driver } = decided(switches);
    return whyHere(driver.state, pid, driver.now).join('. ');
  };
  expect(why({ stay: true }, GUEST)).toContain(
    'n1 keeps its processes (stay): it stays until `krgadm node nostay n1` or a migrate by hand',
  );
  expect(why({ lstay: true }, OWN)).toContain(
    'n1 keeps what was born there (lstay): it stays until `krgadm node nolstay n1` or a migrate by hand',
  );
  expect(why({ lstay: true }, GUEST)).not.toContain('keeps');
});

test('what an idle node asks for is not given either', () => {
  const report = { cpus: 1, speed: 1, runnable: 0, freeMemoryBytes: 2 ** 33 };
  const given = (switches: Partial<NodeSwitches>): number => {
    const driver = new Driver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
    driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
    for (let second = 0; second < 3; second += 1)
      driver.second([aProcess(OWN, old), aProcess(OWN + 1, old), aProcess(OWN + 2, old)]);
    return theOne(driver.send({ kind: 'steal-asked', from: 2, id: 1, report }), 'steal-reply').pid;
  };
  expect([given({}) > 0, given({ block: true }) > 0, given({ stay: true }), given({ lstay: true })]).toEqual([
    true,
    true,
    0,
    0,
  ]);
});

test('programs are born where they are started, unless somebody asks for the best node', () => {
  const born = (switches: Partial<NodeSwitches>, wish: 'auto' | 'best' = 'auto'): string[] => {
    const { driver } = decided(switches, false); // nothing is on its way to n2
    return kinds(driver.send({ kind: 'place', id: 1, spec: { rssBytes: 0, wish } }));
  };
  expect([born({}), born({ stay: true }), born({ lstay: true }), born({ stay: true }, 'best')]).toEqual([
    ['reserve'],
    ['placed'],
    ['placed'],
    ['reserve'],
  ]);
});

test('a blocked node takes no guests, not even by hand, and its own come home', () => {
  const { driver } = decided({ block: true });
  expect(acceptArrival(driver.state, undefined, GUEST)).toMatchObject({
    error: refusalLike('target-blocked', 'n1', 'krgadm node noblock n1'),
  });
  expect(acceptArrival(driver.state, undefined, OWN).ok).toBe(true);
  driver.send({ kind: 'configure', policy: 'balance', options: DEFAULT_POLICY, switches: ALL_OFF });
  expect(acceptArrival(driver.state, undefined, GUEST).ok).toBe(true);
});

test('what is told of a node: that it is blocked, or quiet and nothing of its load; that it is emptied before both', () => {
  const told = (switches: Partial<NodeSwitches>, admission: 'open' | 'draining' = 'open'): object => {
    const { driver } = decided(switches);
    driver.send({ kind: 'admission', admission });
    return [...theOne(driver.send({ kind: 'gossip-due', to: [2] }), 'gossip').entries][0] ?? {};
  };
  expect(told({})).toMatchObject({ admission: 'open', runnable: expect.closeTo(3) as number });
  expect(told({ block: true })).toMatchObject({
    admission: 'blocked',
    runnable: expect.closeTo(3) as number,
  });
  expect(told({ block: true, quiet: true })).toMatchObject({
    admission: 'quiet',
    runnable: 0,
    upperRunnable: 0,
    exportAgeMs: 0,
    freeMemoryBytes: aNode().totalMemoryBytes,
  });
  expect(told({ quiet: true }, 'draining')).toMatchObject({ admission: 'draining', runnable: 0 });
});

test('a node that is blocked or quiet asks for no work', () => {
  const asks = (switches: Partial<NodeSwitches>): boolean => {
    const driver = new Driver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
    driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
    return [driver.second([]), driver.hear(2, 5, { exportAgeMs: 60_000 }), driver.second([])]
      .flat()
      .some(({ kind }) => kind === 'steal');
  };
  expect([asks({}), asks({ block: true }), asks({ quiet: true })]).toEqual([true, false, false]);
});

test('they are set and kept like every other setting', () => {
  const none: Settings = { options: {} };
  const all = SWITCH_NAMES.reduce((settings, name) => {
    const next = withSetting(settings, name, 'on');
    return next.ok ? next.value : settings;
  }, none);
  expect(all.switches).toEqual({ stay: true, lstay: true, block: true, quiet: true });
  expect(stillValid(all)).toEqual({ settings: all, dropped: [] });
  expect(withSetting(all, 'stay', 'off')).toEqual({
    ok: true,
    value: { options: {}, switches: { lstay: true, block: true, quiet: true } },
  });
  expect(withSetting(none, 'block', 'yes')).toMatchObject({
    error: { kind: 'bad-input', sentence: 'block is "yes"; wanted on, off or default' },
  });
});
