// The terminals of a unit: who holds them, who leads their sessions, and which CRIU can carry.
import type { ChannelPlan, ProcessFd } from '../../../../../agent/platform/native/channel';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { terminalIndex } from '../../../../../agent/platform/linux/terminal';
import { terminalsReason, describeTerminals } from '../../../../../agent/migration/preflight/tree-terminals';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const PTS = 136 << 8;

function fakeProcess(pid: number, session: number, ttyNr: number): NodeProcess {
  return { pid, outerPid: pid + 1000, stat: { session: session + 1000, ttyNr } } as NodeProcess;
}

function master(pid: number, fd: number, ttyIndex: number): ProcessFd {
  return { pid, fd: { fd, ttyIndex, link: '/dev/ptmx' } as ProcessFd['fd'] };
}

const slave: ProcessFd = { pid: 12, fd: { fd: 0, ttyIndex: -1, link: '/dev/pts/3' } as ProcessFd['fd'] };

test('which pseudo-terminal a device number is', () => {
  expect([PTS + 3, 137 << 8, (137 << 8) + 255, (4 << 8) + 1, 0].map(terminalIndex)).toEqual([
    3, 256, 511, -1, -1,
  ]);
});

test('of a unit with terminals of its own: who holds them, who leads, who has let go', () => {
  const members = [
    fakeProcess(10, 9, 0),
    fakeProcess(11, 11, PTS + 3),
    fakeProcess(12, 11, PTS + 3),
    fakeProcess(13, 11, 0),
    fakeProcess(14, 14, PTS + 2),
    fakeProcess(15, 15, 0),
  ];
  expect(
    describeTerminals(
      members,
      [master(10, 5, 3), master(10, 4, 2), master(11, 9, 3), master(10, 6, 3), slave],
      [],
    ),
  ).toEqual({
    internal: [
      { index: 2, path: '/dev/ptmx' },
      { index: 3, path: '/dev/ptmx' },
    ],
    masterHolders: [
      { pid: 10, index: 2 },
      { pid: 10, index: 3 },
      { pid: 11, index: 3 },
    ],
    sessionLeaders: [
      { pid: 11, index: 3 },
      { pid: 14, index: 2 },
    ],
    detached: [13],
  });
});

test('a leader whose terminal is a channel takes that', () => {
  const channel = { kind: 'tty', key: 'tty[8804:18]' } as ChannelPlan;
  const leader = fakeProcess(11, 11, PTS + 4);
  expect(describeTerminals([leader, fakeProcess(12, 11, PTS + 4)], [], [channel])).toEqual({
    internal: [],
    masterHolders: [],
    sessionLeaders: [{ pid: 11, index: -1 }],
    detached: [],
  });
  expect(describeTerminals([leader], [], [channel])?.sessionLeaders).toEqual([{ pid: 11, index: -1 }]);
  expect(describeTerminals([leader, fakeProcess(12, 11, PTS + 4)], [], [])).toBeNull(); // nobody has it open
  // it is another one
  expect(
    describeTerminals([fakeProcess(11, 11, PTS + 5), fakeProcess(12, 11, PTS + 5)], [], [channel]),
  ).toBeNull();
  expect(describeTerminals([fakeProcess(12, 9, PTS + 4)], [], [channel])).toBeNull(); // its leader stays at home
});

test('numbers too far apart for CRIU are a reason, in one process', () => {
  expect(terminalsReason([master(10, 4, 2), master(10, 5, 33), master(11, 4, 90)], [])).toBeUndefined();
  expect(terminalsReason([master(10, 4, 2), master(10, 5, 34)], [])).toEqual(
    refusalLike('pty-numbers-too-far-apart', 10, '/dev/pts/2', '/dev/pts/34', 31),
  );
});

test('a leader whose terminal only a later process has the other side of is a reason', () => {
  const members = [fakeProcess(10, 10, PTS + 3), fakeProcess(11, 10, PTS + 3)];
  expect(terminalsReason([master(11, 4, 3)], members)).toEqual(
    refusalLike('pty-master-in-later-process', 10, '/dev/pts/3', 11),
  );
  expect(terminalsReason([master(10, 4, 3), master(11, 4, 3)], members)).toBeUndefined();
  expect(
    terminalsReason([master(10, 4, 3)], [fakeProcess(10, 9, 0), fakeProcess(11, 11, PTS + 3)]),
  ).toBeUndefined();
});
