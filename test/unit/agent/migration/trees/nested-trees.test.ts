// Tests which children of a guest count as having taken a PID from another node's range.
import { hasForeignPid } from '../../../../../agent/migration/trees/nested-trees';
import { localRange } from '../../../../../proto/pid';

const guest = { record: { pid: localRange(1).low, pids: [localRange(1).low] } };
const agent = { guests: { ofCgroup: () => guest, get: () => undefined }, cgroups: { nameOf: () => 'guest' } };

test.each([
  ['a sleeping child', { state: 'S', threads: 1 }, true],
  ['a child whose main thread has exited', { state: 'Z', threads: 2 }, true],
  ['no zombie, which may have arrived with the tree', { state: 'Z', threads: 1 }, false],
])('reports %s', (_title, stat, isForeign) => {
  const child = { kind: 'guest', pid: localRange(3).low, outerPid: 7, stat };
  expect(hasForeignPid(agent as never, child as never)).toBe(isForeign);
});
