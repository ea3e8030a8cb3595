// Tests the search for descendants of a frozen tree, whose owner can kill processes during the search.
import { findDescendant } from '../../../../../agent/migration/source/unchecked-children';

const [SHIM, ROOT, HELPER, SETUID] = [10, 11, 12, 13];
type Processes = Record<number, [ppid: number, startTicks: number]>;

test.each<[string, Processes, number | undefined]>([
  ['finds a grandchild', { [HELPER]: [ROOT, 2], [SETUID]: [HELPER, 3] }, SETUID],
  ['ignores a daemon that has left the tree', { [SETUID]: [SHIM, 3] }, undefined],
  ['ignores a process that has exited', {}, undefined],
  ['counts a process whose parent has just been killed', { [SETUID]: [HELPER, 3] }, SETUID],
  [
    "counts a process whose parent's PID has a new holder",
    { [HELPER]: [1, 9], [SETUID]: [HELPER, 3] },
    SETUID,
  ],
])('%s', (_title, others, expected) => {
  const processes: Processes = { [SHIM]: [1, 0], [ROOT]: [SHIM, 1], ...others };
  const read = (pid: number) => {
    const [ppid, startTicks = 0] = processes[pid] ?? [];
    return ppid === undefined ? undefined : { ppid, startTicks };
  };
  expect(findDescendant([SETUID], new Set([ROOT]), read)).toBe(expected);
});
