// Which descriptors of a unit become channels, which CRIU carries, and which hinder a move.
import {
  planDescriptors,
  type OutsideFacts,
} from '../../../../../agent/migration/preflight/plan-descriptors';
import { type ProcessFd } from '../../../../../agent/platform/native/channel';
import type { ProcFd } from '../../../../../agent/platform/linux/proc/proc';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const FIFO = 0o010600;
const SOCKET = 0o140777;
const CHARACTER = 0o020620;
const REGULAR = 0o100644;

function fd(number: number, link: string, overrides: Partial<ProcFd> = {}): ProcessFd {
  return {
    pid: 65602,
    fd: {
      fd: number,
      procPath: '',
      link,
      inode: 10,
      rdev: 0,
      dev: 0x1a,
      mode: REGULAR,
      flags: 0,
      pos: 0,
      size: 0,
      mountId: 31,
      ttyIndex: -1,
      allocatedBytes: 0,
      linkCount: 1,
      locks: [],
      ...overrides,
    },
  };
}

function outsideFacts(overrides: Partial<OutsideFacts> = {}): OutsideFacts {
  return {
    isComplete: false,
    links: new Set(),
    pipeEnds: new Set(),
    unixPeers: new Map(),
    fixedSockets: new Map(),
    homeSockets: new Set(),
    packetSockets: new Map(),
    logSockets: new Set(),
    privateListeners: new Map(),
    restrictedFiles: new Set(),
    outputFiles: new Set(),
    mounts: new Set([31]),
    sharedFiles: new Map(),
    keptLocks: new Set(),
    appended: new Set(),
    ...overrides,
  };
}

test("a socket to the system's log is left to whoever writes there", () => {
  const socket = fd(4, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const facts = { unixPeers: new Map([[5, 6]]), packetSockets: new Map([[5, 'a Unix datagram socket']]) };
  const plan = (links: string[]): Refusal | undefined =>
    planDescriptors([socket], outsideFacts({ ...facts, logSockets: new Set([5]), links: new Set(links) }))
      .reason;
  expect(plan([])).toBeUndefined();
  expect(plan(['socket:[5]'])).toEqual(refusalLike('external-packet-socket'));
});

test('a pipe shared with the outside is a channel in the direction it is open', () => {
  const openFds = [
    fd(0, 'pipe:[1]', { mode: FIFO, inode: 1 }),
    fd(1, 'pipe:[2]', { mode: FIFO, inode: 2, flags: 1 }),
  ];
  const plan = planDescriptors(openFds, outsideFacts({ links: new Set(['pipe:[1]', 'pipe:[2]']) }));
  expect(plan.reason).toBeUndefined();
  expect(plan.channels).toMatchObject([
    { id: 0, kind: 'pipe', direction: 'in', fd: 0, key: 'pipe:[1]' },
    { id: 1, direction: 'out', fd: 1, key: 'pipe:[2]' },
  ]);
});

test('a pipe is shared when somebody outside holds the same end, not the other one', () => {
  const reader = fd(0, 'pipe:[1]', { mode: FIFO });
  const shared = (ends: string[]): boolean | undefined =>
    planDescriptors([reader], outsideFacts({ links: new Set(['pipe:[1]']), pipeEnds: new Set(ends) }))
      .channels[0]?.shared;
  expect(shared(['pipe:[1] out'])).toBe(false);
  expect(shared(['pipe:[1] out', 'pipe:[1] in'])).toBe(true);
});

test('a terminal is always shared, a socket when somebody outside holds it too', () => {
  const terminal = fd(0, '/dev/pts/3', { mode: CHARACTER, rdev: 0x8803 });
  expect(planDescriptors([terminal], outsideFacts()).channels).toMatchObject([{ shared: true }]);
  const socket = fd(1, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const facts = {
    unixPeers: new Map([
      [5, 6],
      [6, 5],
    ]),
  };
  expect(planDescriptors([socket], outsideFacts(facts)).channels).toMatchObject([{ shared: false }]);
  expect(
    planDescriptors([socket], outsideFacts({ ...facts, links: new Set(['socket:[5]']) })).channels,
  ).toMatchObject([{ shared: true }]);
});

test('a pipe with both ends inside the unit is left to CRIU', () => {
  const openFds = [fd(3, 'pipe:[7]', { mode: FIFO }), fd(4, 'pipe:[7]', { mode: FIFO, flags: 1 })];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('a pipe with one end inside leads outside although nobody is seen there, unless everybody can be seen', () => {
  const openFds = [fd(1, 'pipe:[9]', { mode: FIFO, flags: 1 })];
  expect(planDescriptors(openFds, outsideFacts()).channels).toMatchObject([
    { kind: 'pipe', direction: 'out', key: 'pipe:[9]' },
  ]);
  expect(planDescriptors(openFds, outsideFacts({ isComplete: true })).channels).toEqual([]);
});

test('a terminal held as 0, 1 and 2 is one channel', () => {
  const terminal = { mode: CHARACTER, rdev: 0x8803, dev: 0x1a, inode: 6, flags: 2 };
  const plan = planDescriptors(
    [fd(0, '/dev/pts/3', terminal), fd(1, '/dev/pts/3', terminal), fd(2, '/dev/pts/3', terminal)],
    outsideFacts(),
  );
  expect(plan.channels).toMatchObject([{ id: 0, kind: 'tty', direction: 'io', fd: 0, key: 'tty[8803:1a]' }]);
});

test('a pipe held at both ends by the unit and by others is two channels, inherited under two names', () => {
  const openFds = [fd(3, 'pipe:[7]', { mode: FIFO }), fd(4, 'pipe:[7]', { mode: FIFO, flags: 1 })];
  const plan = planDescriptors(openFds, outsideFacts({ links: new Set(['pipe:[7]']) }));
  expect(plan.channels).toMatchObject([
    { id: 0, direction: 'in', key: 'pipe:[7]', restoreKey: 'pipe:[7]' },
    { id: 1, direction: 'out', key: 'pipe:[7]', restoreKey: `pipe:[${0xffff0001}]` },
  ]);
});

test('a named pipe is a channel even if all its ends are inside: what is in it stays at home', () => {
  const openFds = [
    fd(3, '/tmp/fifo', { mode: FIFO }),
    fd(4, '/tmp/fifo', { mode: FIFO, flags: 1 }),
    fd(5, '/tmp/fifo', { mode: FIFO, flags: 1 }),
  ];
  const plan = planDescriptors(openFds, outsideFacts());
  expect(plan.channels).toMatchObject([
    { kind: 'pipe', direction: 'in', key: 'file[1f:a]', restoreKey: 'file[1f:a]' },
    { direction: 'out', fd: 4, key: 'file[1f:a]', restoreKey: 'file[1f:a] out' },
  ]);
});

test('two terminals are one too many', () => {
  const openFds = [
    fd(0, '/dev/pts/3', { mode: CHARACTER, rdev: 0x8803 }),
    fd(1, '/dev/pts/4', { mode: CHARACTER, rdev: 0x8804 }),
  ];
  expect(planDescriptors(openFds, outsideFacts()).reason).toEqual(
    refusalLike('multiple-terminals', '/dev/pts/3', '/dev/pts/4'),
  );
});

test('a terminal whose master is inside the unit is left to CRIU', () => {
  const openFds = [
    fd(5, '/dev/pts/ptmx', { mode: CHARACTER, ttyIndex: 4 }),
    fd(0, '/dev/pts/4', { mode: CHARACTER }),
  ];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('a pipe without a name open both ways is the unit’s own, whatever else it has of it', () => {
  const both = fd(4, 'pipe:[4]', { mode: FIFO, flags: 2 });
  expect(planDescriptors([both], outsideFacts())).toEqual({ channels: [], reason: undefined });
  const reader = fd(3, 'pipe:[4]', { mode: FIFO });
  expect(planDescriptors([reader, both], outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('a named pipe open both ways is one stream both ways, for whoever has it open', () => {
  const openFds = [
    fd(4, '/tmp/fifo', { mode: FIFO, flags: 2 }),
    fd(5, '/tmp/fifo', { mode: FIFO, flags: 1 }),
  ];
  expect(planDescriptors(openFds, outsideFacts()).channels).toMatchObject([
    { kind: 'sock', direction: 'io', fd: 4, shared: false },
  ]);
  const withOutsideReader = outsideFacts({ pipeEnds: new Set(['/tmp/fifo in']) }); // nothing may be taken from him
  expect(planDescriptors(openFds, withOutsideReader).channels).toMatchObject([
    { kind: 'sock', shared: true },
  ]);
});

test.each([
  [
    'a TCP connection',
    fd(3, 'socket:[5]', { mode: SOCKET, inode: 5 }),
    outsideFacts({ fixedSockets: new Map([[5, 'a TCP connection from 10.77.0.1:5 to 10.77.0.2:6']]) }),
    refusalLike(
      'socket-not-migratable',
      65602,
      'a TCP connection from 10.77.0.1:5 to 10.77.0.2:6',
      'descriptor 3',
    ),
  ],
  [
    'io_uring',
    fd(9, 'anon_inode:[io_uring]', { mode: 0o600 }),
    outsideFacts(),
    refusalLike('uses-io-uring', 65602, 'descriptor 9'),
  ],
  [
    'a terminal that nobody is at',
    fd(4, '/dev/pts/3 (deleted)', { mode: CHARACTER }),
    outsideFacts(),
    refusalLike('terminal-hung-up', '/dev/pts/3 '),
  ],
  [
    'a device',
    fd(4, '/dev/kvm', { mode: CHARACTER }),
    outsideFacts(),
    refusalLike('device-open', '/dev/kvm'),
  ],
  [
    'a pipe without a name open both ways, here and elsewhere',
    fd(4, 'pipe:[4]', { mode: FIFO, flags: 2 }),
    outsideFacts({ links: new Set(['pipe:[4]']) }),
    refusalLike('shared-read-write-pipe', 'pipe:[4]'),
  ],
  [
    'a file of another mount namespace',
    fd(1, '/tmp/out', { mountId: 99 }),
    outsideFacts(),
    refusalLike('file-from-other-mount-namespace', '/tmp/out'),
  ],
  [
    'a namespace',
    fd(3, 'net:[4026]', { mountId: 99 }),
    outsideFacts(),
    refusalLike('namespace-open', 'net:[4026]'),
  ],
  [
    'a datagram socket to the outside',
    fd(4, 'socket:[5]', { mode: SOCKET, inode: 5 }),
    outsideFacts({ unixPeers: new Map([[5, 6]]), packetSockets: new Map([[5, 'a Unix datagram socket']]) }),
    refusalLike('external-packet-socket', 'a Unix datagram socket'),
  ],
  [
    'a perf event',
    fd(4, 'anon_inode:[perf_event]', { mode: 0o600 }),
    outsideFacts(),
    refusalLike('uses-perf-event'),
  ],
  [
    'an unknown anonymous file',
    fd(4, 'anon_inode:[new]', { mode: 0o600 }),
    outsideFacts(),
    refusalLike('unsupported-kernel-object', 'anon_inode:[new]'),
  ],
])('%s is a reason not to move', (_name, openFds, facts, expectedMessage) => {
  expect(planDescriptors([openFds], facts).reason).toEqual(expectedMessage);
});

test('a Unix socket to a process outside is a channel, one to a member is not', () => {
  const socket = fd(1, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const peer = fd(2, 'socket:[6]', { mode: SOCKET, inode: 6 });
  const peers = new Map([
    [5, 6],
    [6, 5],
  ]);
  expect(planDescriptors([socket], outsideFacts({ unixPeers: peers })).channels).toMatchObject([
    { kind: 'sock', direction: 'io', key: 'unix[5]' },
  ]);
  expect(planDescriptors([socket, peer], outsideFacts({ unixPeers: peers })).channels).toEqual([]);
});

const SHARED = {
  sharedFiles: new Map([
    ['65602:1', '7:1'],
    ['65602:5', '7:1'],
  ]),
};

test('an open file shared with others is one channel: writers go on at its end, readers at the place', () => {
  const file = (overrides: Partial<ProcFd>, facts: Partial<OutsideFacts> = {}): unknown =>
    planDescriptors(
      [fd(1, '/tmp/out', overrides), fd(5, '/tmp/out', overrides)],
      outsideFacts({ ...SHARED, ...facts }),
    ).channels;
  expect(file({ flags: 1, pos: 9, size: 9 })).toMatchObject([
    { kind: 'file', direction: 'out', path: '/tmp/out', key: 'file[1f:a]', shared: true },
  ]);
  // it has written since its size was looked at
  expect(file({ flags: 1, pos: 10, size: 9 })).toMatchObject([{ direction: 'out', shared: true }]);
  expect(file({ flags: 0, pos: 5, size: 9 })).toMatchObject([{ direction: 'in', shared: false }]);
  expect(file({ flags: 2, pos: 0, size: 9 })).toMatchObject([{ direction: 'io', shared: false }]);
  expect(file({ flags: 1 | 0o2000, pos: 5, size: 9 })).toEqual([]);
  expect(file({ flags: 1 | 0o2000, pos: 5, size: 9 }, { appended: new Set(['26:10']) })).toMatchObject([
    { direction: 'out', shared: true },
  ]);
});

test('a file that only the unit has open in this way is left to CRIU', () => {
  expect(planDescriptors([fd(2, '/tmp/out', { flags: 1 })], outsideFacts(SHARED))).toEqual({
    channels: [],
    reason: undefined,
  });
});

test.each([
  [
    'writing into the middle of a file together with others',
    '/tmp/out',
    { flags: 1, pos: 3, size: 9 },
    {},
    refusalLike('shared-file-offset', '/tmp/out'),
  ],
])('%s is a reason not to move', (_name, link, overrides, facts, expectedMessage) => {
  expect(planDescriptors([fd(1, link, overrides)], outsideFacts({ ...SHARED, ...facts })).reason).toEqual(
    expectedMessage,
  );
});

test('a lock stays at home with those who have the same open file, unless it is of another kind', () => {
  const reason = (locks: string[], keptLocks: string[]): unknown =>
    planDescriptors([fd(1, '/tmp/lock', { locks })], outsideFacts({ keptLocks: new Set(keptLocks) })).reason;
  const refusalFor = (kind: string): object =>
    refusalLike('holds-file-lock', 65602, kind, '/tmp/lock', 'descriptor 1');
  expect(reason(['FLOCK', 'OFDLCK'], ['65602:1'])).toBeUndefined();
  expect(reason(['FLOCK'], ['65602:2'])).toEqual(refusalFor('FLOCK'));
  expect(reason(['FLOCK', 'POSIX'], ['65602:1'])).toEqual(refusalFor('POSIX'));
  expect(reason(['LEASE'], ['65602:1'])).toEqual(refusalFor('LEASE'));
});

test('/dev/null and eventfd are left to CRIU', () => {
  const openFds = [
    fd(0, '/dev/null', { mode: 0o020666 }),
    fd(3, 'anon_inode:[eventfd]', { mode: 0o600 }),
    fd(4, 'anon_inode:inotify', { mode: 0o600 }),
  ];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('a connection that its home keeps goes along, unless somebody who stays has it as well', () => {
  const socket = fd(3, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const homeSocketFacts = {
    fixedSockets: new Map([[5, 'a TCP connection from 10.77.0.1:5 to 10.77.0.2:6']]),
    homeSockets: new Set([5]),
  };
  expect(planDescriptors([socket], outsideFacts(homeSocketFacts))).toEqual({
    channels: [],
    reason: undefined,
  });
  expect(
    planDescriptors([socket], outsideFacts({ ...homeSocketFacts, links: new Set(['socket:[5]']) })).reason,
  ).toEqual(
    refusalLike('shared-socket', 65602, 'a TCP connection from 10.77.0.1:5 to 10.77.0.2:6', 'descriptor 3'),
  );
});

test('a socket that is nothing yet goes along', () => {
  const socket = { mode: SOCKET, inode: 5 };
  expect(
    planDescriptors([fd(3, 'socket:[5]', { ...socket, size: 1 })], outsideFacts()).reason,
  ).toBeUndefined();
  expect(planDescriptors([fd(3, 'socket:[5]', socket)], outsideFacts()).reason).toEqual(
    refusalLike('unknown-socket'),
  );
});

describe('a Unix socket on which the unit listens', () => {
  const listener = fd(4, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const expectedMessage = refusalLike('socket-not-migratable', 'a Unix socket listening on /tmp/own/s');
  const facts = {
    fixedSockets: new Map([[5, 'a Unix socket listening on /tmp/own/s']]),
    unixPeers: new Map([[5, 0]]),
  };
  const privateFacts = { ...facts, privateListeners: new Map([[5, '/tmp/own/s']]) };

  test('goes along if it is for its members', () => {
    expect(planDescriptors([listener], outsideFacts(privateFacts))).toMatchObject({
      reason: undefined,
      channels: [],
    });
    expect(planDescriptors([listener], outsideFacts(facts)).reason).toEqual(expectedMessage);
  });

  test('stays when somebody outside has it, or talks with a member otherwise', () => {
    const both = outsideFacts({ ...privateFacts, links: new Set(['socket:[5]']) });
    expect(planDescriptors([listener], both).reason).toEqual(expectedMessage);
    const pipe = (number: number): ProcessFd => fd(number, 'pipe:[1]', { mode: FIFO });
    const withSharedPipe = outsideFacts({ ...privateFacts, links: new Set(['pipe:[1]']) });
    expect(planDescriptors([listener, pipe(0)], withSharedPipe).reason).toBeUndefined();
    expect(planDescriptors([listener, pipe(3)], withSharedPipe).reason).toEqual(
      refusalLike('listener-used-by-peer', '/tmp/own/s'),
    );
  });
});

test('a file that its user may not open is a stream, unless it is read and written', () => {
  const log = (number: number, flags: number): ProcessFd => fd(number, '/root/log', { inode: 7, flags });
  const restricted = outsideFacts({ restrictedFiles: new Set(['65602:0', '65602:1', '65602:3']) });
  for (const written of [log(1, 1), log(1, 2), log(3, 1)])
    expect(planDescriptors([written], restricted).channels).toMatchObject([
      { kind: 'pipe', direction: 'out', key: 'file[1f:7]', shared: false },
    ]);
  for (const both of [log(0, 2), log(3, 2)])
    expect(planDescriptors([both], restricted).reason).toEqual(refusalLike('restricted-read-write-file'));
});

test('output into a file without a name is a stream, whatever else it is open for', () => {
  const output = fd(1, '/tmp/x (deleted)', { inode: 7, flags: 2, linkCount: 0 });
  const plan = planDescriptors([output], outsideFacts({ outputFiles: new Set(['65602:1']) }));
  expect(plan.channels).toMatchObject([{ kind: 'pipe', direction: 'out', key: 'file[1f:7]', shared: true }]);
});
