// Tests the description of a process tree's terminals before a migration: the holders of pty masters, the
// session leaders, and the cases that CRIU cannot restore. The channels in these tests are terminals outside
// the tree that krg relays from the home node.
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

test('converts a device number to a pty index', () => {
  expect([PTS + 3, 137 << 8, (137 << 8) + 255, (4 << 8) + 1, 0].map(terminalIndex)).toEqual([
    3, 256, 511, -1, -1,
  ]);
});

test('lists the master holders, session leaders and detached processes of a tree with internal terminals', () => {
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

test('assigns a relayed terminal to the session leader that it controls', () => {
  const channel = { kind: 'tty', key: 'tty[8804:18]' } as ChannelPlan;
  const leader = fakeProcess(11, 11, PTS + 4);
  expect(describeTerminals([leader, fakeProcess(12, 11, PTS + 4)], [], [channel])).toEqual({
    internal: [],
    masterHolders: [],
    sessionLeaders: [{ pid: 11, index: -1 }],
    detached: [],
  });
  expect(describeTerminals([leader], [], [channel])?.sessionLeaders).toEqual([{ pid: 11, index: -1 }]);
  // no process has the terminal open
  expect(describeTerminals([leader, fakeProcess(12, 11, PTS + 4)], [], [])).toBeNull();
  // The controlling terminal differs from the relayed terminal.
  expect(
    describeTerminals([fakeProcess(11, 11, PTS + 5), fakeProcess(12, 11, PTS + 5)], [], [channel]),
  ).toBeNull();
  // the session leader stays at home
  expect(describeTerminals([fakeProcess(12, 9, PTS + 4)], [], [channel])).toBeNull();
});

test('refuses a process whose pty indexes are too far apart for CRIU', () => {
  expect(terminalsReason([master(10, 4, 2), master(10, 5, 33), master(11, 4, 90)], [])).toBeUndefined();
  expect(terminalsReason([master(10, 4, 2), master(10, 5, 34)], [])).toEqual(
    refusalLike('pty-numbers-too-far-apart', 10, '/dev/pts/2', '/dev/pts/34', 31),
  );
});

test('refuses a session leader whose pty master is held only by a process that is restored later', () => {
  const members = [fakeProcess(10, 10, PTS + 3), fakeProcess(11, 10, PTS + 3)];
  expect(terminalsReason([master(11, 4, 3)], members)).toEqual(
    refusalLike('pty-master-in-later-process', 10, '/dev/pts/3', 11),
  );
  expect(terminalsReason([master(10, 4, 3), master(11, 4, 3)], members)).toBeUndefined();
  expect(
    terminalsReason([master(10, 4, 3)], [fakeProcess(10, 9, 0), fakeProcess(11, 11, PTS + 3)]),
  ).toBeUndefined();
});
