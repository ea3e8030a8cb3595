// Tests which processes count as migrating, for signals and waits that bypass the deputy.
import { EventEmitter } from 'node:events';
import { ProcessWaits, type AwaitCall } from '../../../../../agent/api/processes/waits';
import { DirectSignals } from '../../../../../agent/migration/source/direct-signals';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  readStat: jest.fn(),
}));

const ACTOR = { uid: 1000, gid: 1000, pid: 0, userName: '' };
const PID = (2 << 16) + 5;
const OUTER_PID = 7;
const cgroups = { nameOf: () => `guests/${PID}.1` };

const setStat = (state: string, startTicks = 100): unknown =>
  jest.mocked(readStat).mockReturnValue({ state, startTicks } as never);

test('counts a zombie of a former generation only if the agent has discarded that process', () => {
  const guests = Object.assign(new EventEmitter(), { get: () => undefined });
  const signals = new DirectSignals({ cgroups, guests } as never, {} as never, () => false);
  setStat('Z');
  guests.emit('discarding', [OUTER_PID]);
  expect(signals.isInTransit(OUTER_PID)).toBe(true);
  expect(signals.isInTransit(OUTER_PID + 1)).toBe(false); // the child of a daemon that was left behind
  setStat('Z', 200);
  expect(signals.isInTransit(OUTER_PID)).toBe(false);
});

test('a wait watches a leaving process until the discard, and so outlasts a rollback', async () => {
  const guests = Object.assign(new EventEmitter(), { get: () => ({ record: { generation: 1 } }) });
  const table = { refreshChanged: () => undefined, byPid: () => ({ outerPid: OUTER_PID }) };
  const agent = { cgroups, guests, table, remoteTrees: { all: () => [] } };
  const tree = { record: { pid: PID } };
  const signals = new DirectSignals(agent as never, { get: () => tree } as never, () => false);
  const waits = new ProcessWaits(agent as never, signals, {} as never);
  waits['runHelper'] = () => Promise.resolve({ status: 15 });
  const wait = (): Promise<unknown> => {
    const call = Object.assign(new EventEmitter(), { request: { pid: PID }, cancelled: true });
    return waits.waitLocally(call as unknown as AwaitCall, ACTOR);
  };
  setStat('S');
  await signals.beginDeparture(tree as never);
  expect(await wait()).toEqual({ status: 15 });
  guests.emit('discarding', [OUTER_PID]);
  expect(await wait()).toMatchObject({ refusal: { code: 'wait-lost-track' } });
});
