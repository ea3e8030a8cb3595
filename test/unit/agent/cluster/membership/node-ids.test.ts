// Tests the choice of node IDs and tenures for joining machines.
import { chooseNodeId } from '../../../../../agent/cluster/membership/node-ids';
import { commonNameOf, memberOf } from '../../../../../agent/cluster/rpc/member-names';

test('admits 500 machines in turn, rotates through the IDs, and never repeats a holder', () => {
  const removals = new Map<number, { node: number; tenure: number; removedMs: number }>();
  const holders: { id: number; tenure: number }[] = [];
  for (let machine = 0; machine < 500; machine++) {
    const lastId = Math.max(1, ...removals.keys());
    const usage = {
      members: [{ id: 1 }],
      removals: [...removals.values()],
      lastId,
      maxId: 63,
      hasMoved: false,
    };
    const { id = 0, tenure = 0 } = chooseNodeId(usage, 1000) ?? {}; // with a clock that stands still
    holders.push({ id, tenure });
    removals.set(id, { node: id, tenure, removedMs: machine });
  }
  expect(holders.map(({ id }) => id)).toEqual(holders.map((_, machine) => 2 + (machine % 62)));
  const names = holders.map(commonNameOf);
  expect(new Set(names).size).toBe(500);
  expect(names.map((name) => ({ tenure: 0, ...memberOf(name) }))).toEqual(holders);
});

test('a restored authority never repeats a holder that its predecessor certified unnoticed', () => {
  const usage = { members: [{ id: 1 }], removals: [], lastId: 1, maxId: 63 };
  expect(chooseNodeId({ ...usage, hasMoved: false }, 1000)).toEqual({ id: 2, tenure: 0 });
  expect(chooseNodeId({ ...usage, hasMoved: true }, 1000)).toEqual({ id: 2, tenure: 1000 });
});
