// Tests the rewriting of /proc/PID/stat and /proc/PID/status for the cluster-wide /proc. A guest (a migrated
// process) must show the PIDs and start time that the process has on its home node.
import { ownerOf, rewriteStatus, splitStat, type Relations } from '../../../../../agent/api/procfs/rewrite';

const GUEST_RELATIONS: Relations = {
  pid: 65602,
  tgid: 65602,
  ppid: 65601,
  pgrp: 65602,
  session: 65600,
  ttyNr: 34817,
  tpgid: -1,
  state: '',
  priorCpuTicks: 500,
  startTicks: 1234,
};
const LOCAL_RELATIONS: Relations = {
  pid: 812,
  tgid: 812,
  ppid: 1,
  pgrp: 812,
  session: 812,
  ttyNr: 0,
  tpgid: -1,
  state: '',
  priorCpuTicks: 0,
  startTicks: undefined,
};

/** Returns a run of stat fields in which each value is the field's number in proc(5). */
const fields = (from: number, to: number): string =>
  Array.from({ length: to - from + 1 }, (_unused, index) => String(from + index)).join(' ');
const STAT = `812 (a) b) (c) S ${fields(4, 52)}\n`;
const joinStat = ({ head, startTicks, middle, processor, tail }: ReturnType<typeof splitStat>): string =>
  `${head} ${startTicks} ${middle} ${processor} ${tail}`;

/** The expected output, in which the program's addresses and exit code are zeroed for every reader. */
const MIDDLE = `${fields(23, 25)} 0 0 0 0 0 ${fields(31, 38)}`;
const TAIL = `${fields(40, 44)} 0 0 0 0 0 0 0 0`;

test('changes only the addresses and exit code in a stat line, even if the name contains parentheses', () => {
  const same = { ...LOCAL_RELATIONS, ppid: 4, pgrp: 5, session: 6, ttyNr: 7, tpgid: 8 };
  expect(joinStat(splitStat(STAT, same))).toBe(`812 (a) b) (c) S ${fields(4, 22)} ${MIDDLE} 39 ${TAIL}`);
  expect(splitStat(STAT, same)).toMatchObject({ startTicks: 22, processor: 39 });
});

test('gives a guest its home PID and parent, its total CPU time and its original start time', () => {
  const parts = splitStat(STAT, GUEST_RELATIONS);
  expect(parts.head).toBe(
    `65602 (a) b) (c) S 65601 65602 65600 34817 -1 ${fields(9, 13)} 514 ${fields(15, 21)}`,
  );
  expect(parts).toMatchObject({ startTicks: 1234, middle: MIDDLE, processor: 39, tail: TAIL });
});

test('overrides the state in both stat and status, as for a frozen guest', () => {
  expect(splitStat(STAT, { ...GUEST_RELATIONS, state: 'F' }).head).toMatch(/^65602 \(a\) b\) \(c\) F 65601 /);
  expect(rewriteStatus('Name:\tx\nState:\tD (disk sleep)\n', { ...GUEST_RELATIONS, state: 'F' })).toBe(
    'Name:\tx\nState:\tF (disk sleep)\n',
  );
  expect(rewriteStatus('State:\tS (sleeping)\n', { ...GUEST_RELATIONS, state: 'R' })).toBe(
    'State:\tR (running)\n',
  );
});

test('writes cluster PIDs into status and hides the nested PID namespace', () => {
  const text =
    'Name:\tawk\nState:\tS (sleeping)\nTgid:\t900\nPid:\t900\nPPid:\t800\nTracerPid:\t0\nUid:\t1\t2\t3\t4\nGid:\t5\t6\t7\t8\nNStgid:\t900\t65602\nNSpid:\t900\t65602\nNSpgid:\t800\t0\nNSsid:\t800\t0\nThreads:\t1\n';
  expect(rewriteStatus(text, GUEST_RELATIONS)).toBe(
    'Name:\tawk\nState:\tS (sleeping)\nTgid:\t65602\nPid:\t65602\nPPid:\t65601\nTracerPid:\t0\nUid:\t1\t2\t3\t4\nGid:\t5\t6\t7\t8\nNStgid:\t65602\nNSpid:\t65602\nNSpgid:\t65602\nNSsid:\t65600\nThreads:\t1\n',
  );
  expect(ownerOf(text)).toEqual({ uid: 2, gid: 6 });
});
