// Tests the classification of a process tree's descriptors before a migration. A descriptor either becomes a
// channel (a stream that krg relays from the home node), is restored by CRIU, or prevents the migration.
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
    ...overrides,
  };
}

test('accepts a syslog socket unless an outside process also holds the socket', () => {
  const socket = fd(4, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const facts = { unixPeers: new Map([[5, 6]]), packetSockets: new Map([[5, 'a Unix datagram socket']]) };
  const plan = (links: string[]): Refusal | undefined =>
    planDescriptors([socket], outsideFacts({ ...facts, logSockets: new Set([5]), links: new Set(links) }))
      .reason;
  expect(plan([])).toBeUndefined();
  expect(plan(['socket:[5]'])).toEqual(refusalLike('external-packet-socket'));
});

test("turns a pipe to an outside process into a channel with the descriptor's direction", () => {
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

test('marks a pipe as shared only if an outside process holds the same end', () => {
  const reader = fd(0, 'pipe:[1]', { mode: FIFO });
  const shared = (ends: string[]): boolean | undefined =>
    planDescriptors([reader], outsideFacts({ links: new Set(['pipe:[1]']), pipeEnds: new Set(ends) }))
      .channels[0]?.shared;
  expect(shared(['pipe:[1] out'])).toBe(false);
  expect(shared(['pipe:[1] out', 'pipe:[1] in'])).toBe(true);
});

test('always marks a terminal as shared, and a socket only if an outside process also holds the socket', () => {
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

test('leaves a pipe with both ends inside the tree to CRIU', () => {
  const openFds = [fd(3, 'pipe:[7]', { mode: FIFO }), fd(4, 'pipe:[7]', { mode: FIFO, flags: 1 })];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('assumes that a pipe with one end inside leads outside, unless all processes are visible', () => {
  const openFds = [fd(1, 'pipe:[9]', { mode: FIFO, flags: 1 })];
  expect(planDescriptors(openFds, outsideFacts()).channels).toMatchObject([
    { kind: 'pipe', direction: 'out', key: 'pipe:[9]' },
  ]);
  expect(planDescriptors(openFds, outsideFacts({ isComplete: true })).channels).toEqual([]);
});

test('uses one channel for a terminal on descriptors 0, 1 and 2', () => {
  const terminal = { mode: CHARACTER, rdev: 0x8803, dev: 0x1a, inode: 6, flags: 2 };
  const plan = planDescriptors(
    [fd(0, '/dev/pts/3', terminal), fd(1, '/dev/pts/3', terminal), fd(2, '/dev/pts/3', terminal)],
    outsideFacts(),
  );
  expect(plan.channels).toMatchObject([{ id: 0, kind: 'tty', direction: 'io', fd: 0, key: 'tty[8803:1a]' }]);
});

test('uses two channels with different restore keys for a shared pipe whose ends the tree both holds', () => {
  const openFds = [fd(3, 'pipe:[7]', { mode: FIFO }), fd(4, 'pipe:[7]', { mode: FIFO, flags: 1 })];
  const plan = planDescriptors(openFds, outsideFacts({ links: new Set(['pipe:[7]']) }));
  expect(plan.channels).toMatchObject([
    { id: 0, direction: 'in', key: 'pipe:[7]', restoreKey: 'pipe:[7]' },
    { id: 1, direction: 'out', key: 'pipe:[7]', restoreKey: `pipe:[${0xffff0001}]` },
  ]);
});

test('uses channels for a FIFO even if all ends are inside the tree, because the data stays at home', () => {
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

test('refuses a tree with two external terminals', () => {
  const openFds = [
    fd(0, '/dev/pts/3', { mode: CHARACTER, rdev: 0x8803 }),
    fd(1, '/dev/pts/4', { mode: CHARACTER, rdev: 0x8804 }),
  ];
  expect(planDescriptors(openFds, outsideFacts()).reason).toEqual(
    refusalLike('multiple-terminals', '/dev/pts/3', '/dev/pts/4'),
  );
});

test('leaves a terminal whose master is inside the tree to CRIU', () => {
  const openFds = [
    fd(5, '/dev/pts/ptmx', { mode: CHARACTER, ttyIndex: 4 }),
    fd(0, '/dev/pts/4', { mode: CHARACTER }),
  ];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test("leaves an unnamed read-write pipe to CRIU, together with the tree's other descriptors for the pipe", () => {
  const both = fd(4, 'pipe:[4]', { mode: FIFO, flags: 2 });
  expect(planDescriptors([both], outsideFacts())).toEqual({ channels: [], reason: undefined });
  const reader = fd(3, 'pipe:[4]', { mode: FIFO });
  expect(planDescriptors([reader, both], outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('uses one bidirectional channel for all descriptors of a FIFO that is open for reading and writing', () => {
  const openFds = [
    fd(4, '/tmp/fifo', { mode: FIFO, flags: 2 }),
    fd(5, '/tmp/fifo', { mode: FIFO, flags: 1 }),
  ];
  expect(planDescriptors(openFds, outsideFacts()).channels).toMatchObject([
    { kind: 'sock', direction: 'io', fd: 4, shared: false },
  ]);
  // The relay must not take data away from this outside reader.
  const withOutsideReader = outsideFacts({ pipeEnds: new Set(['/tmp/fifo in']) });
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
    'a hung-up terminal',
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
    'an unnamed read-write pipe shared with an outside process',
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
])('refuses to migrate a tree that has %s', (_name, openFds, facts, expectedMessage) => {
  expect(planDescriptors([openFds], facts).reason).toEqual(expectedMessage);
});

test('uses a channel for a Unix socket only if the peer is outside the tree', () => {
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

test('relays both ends of a socket pair or pipe if an outside process also holds one end', () => {
  const sockets = [5, 6].map((inode) => fd(inode, `socket:[${inode}]`, { mode: SOCKET, inode }));
  const pipeEnds = [0, 1].map((flags) => fd(7 + flags, 'pipe:[7]', { mode: FIFO, flags }));
  const facts = outsideFacts({
    unixPeers: new Map([
      [5, 6],
      [6, 5],
    ]),
    links: new Set(['socket:[5]', 'pipe:[7]']),
    pipeEnds: new Set(['pipe:[7] in']),
  });
  expect(planDescriptors([...sockets, ...pipeEnds], facts).channels).toMatchObject([
    { key: 'unix[5]', shared: true },
    { key: 'unix[6]', shared: false },
    { key: 'pipe:[7]', direction: 'in', shared: true },
    { key: 'pipe:[7]', direction: 'out', shared: false },
  ]);
});

test('refuses a socket pair if the end that an outside process also holds is non-blocking', () => {
  const flags = 0o4002; // O_NONBLOCK | O_RDWR
  const sockets = [5, 6].map((inode) => fd(inode, `socket:[${inode}]`, { mode: SOCKET, inode, flags }));
  const unixPeers = new Map([5, 6].map((inode) => [inode, 11 - inode]));
  const plan = planDescriptors(sockets, outsideFacts({ unixPeers, links: new Set(['socket:[5]']) }));
  expect(plan.reason).toMatchObject({ code: 'shared-socket' });
});

test("does not mistake a file with the same inode number for a socket's peer", () => {
  const openFds = [fd(3, 'socket:[5]', { mode: SOCKET, inode: 5 }), fd(4, '/tmp/data', { inode: 6 })];
  const plan = planDescriptors(openFds, outsideFacts({ unixPeers: new Map([[5, 6]]) }));
  expect(plan.channels).toMatchObject([{ key: 'unix[5]' }]);
});

const SHARED = {
  sharedFiles: new Map([
    ['65602:1', '7:1'],
    ['65602:5', '7:1'],
  ]),
};

test('uses one channel for an open file shared with outside processes, unless the file is only appended to', () => {
  const file = (overrides: Partial<ProcFd>): unknown =>
    planDescriptors([fd(1, '/tmp/out', overrides), fd(5, '/tmp/out', overrides)], outsideFacts(SHARED))
      .channels;
  expect(file({ flags: 1, pos: 9, size: 9 })).toMatchObject([
    { kind: 'file', direction: 'out', path: '/tmp/out', key: 'file[1f:a]', shared: true },
  ]);
  expect(file({ flags: 1, pos: 3, size: 9 })).toMatchObject([{ kind: 'file', direction: 'out' }]);
  expect(file({ flags: 0, pos: 5, size: 9 })).toMatchObject([{ kind: 'file', direction: 'in' }]);
  expect(file({ flags: 2 | 0o2000, pos: 0, size: 9 })).toMatchObject([{ kind: 'file', direction: 'io' }]);
  expect(file({ flags: 1 | 0o2000, pos: 5, size: 9 })).toEqual([]);
});

test('leaves an open file that is not shared with outside processes to CRIU', () => {
  expect(planDescriptors([fd(2, '/tmp/out', { flags: 1 })], outsideFacts(SHARED))).toEqual({
    channels: [],
    reason: undefined,
  });
});

test('accepts flock and OFD locks that stay at home with the open file, and refuses other locks', () => {
  const reason = (locks: string[], keptLocks: string[]): unknown =>
    planDescriptors([fd(1, '/tmp/lock', { locks })], outsideFacts({ keptLocks: new Set(keptLocks) })).reason;
  const refusalFor = (kind: string): object =>
    refusalLike('holds-file-lock', 65602, kind, '/tmp/lock', 'descriptor 1');
  expect(reason(['FLOCK', 'OFDLCK'], ['65602:1'])).toBeUndefined();
  expect(reason(['FLOCK'], ['65602:2'])).toEqual(refusalFor('FLOCK'));
  expect(reason(['FLOCK', 'POSIX'], ['65602:1'])).toEqual(refusalFor('POSIX'));
  expect(reason(['LEASE'], ['65602:1'])).toEqual(refusalFor('LEASE'));
});

test('leaves /dev/null, eventfd and inotify to CRIU', () => {
  const openFds = [
    fd(0, '/dev/null', { mode: 0o020666 }),
    fd(3, 'anon_inode:[eventfd]', { mode: 0o600 }),
    fd(4, 'anon_inode:inotify', { mode: 0o600 }),
  ];
  expect(planDescriptors(openFds, outsideFacts())).toEqual({ channels: [], reason: undefined });
});

test('accepts a connection that the home node proxies, unless an outside process also holds the socket', () => {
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

test('accepts a new, unused socket, and refuses an unknown socket', () => {
  const socket = { mode: SOCKET, inode: 5 };
  expect(
    planDescriptors([fd(3, 'socket:[5]', { ...socket, size: 1 })], outsideFacts()).reason,
  ).toBeUndefined();
  expect(planDescriptors([fd(3, 'socket:[5]', socket)], outsideFacts()).reason).toEqual(
    refusalLike('unknown-socket'),
  );
});

describe('a listening Unix socket', () => {
  const listener = fd(4, 'socket:[5]', { mode: SOCKET, inode: 5 });
  const expectedMessage = refusalLike('socket-not-migratable', 'a Unix socket listening on /tmp/own/s');
  const facts = {
    fixedSockets: new Map([[5, 'a Unix socket listening on /tmp/own/s']]),
    unixPeers: new Map([[5, 0]]),
  };
  const privateFacts = { ...facts, privateListeners: new Map([[5, '/tmp/own/s']]) };

  test('migrates only if the socket is private to the tree', () => {
    expect(planDescriptors([listener], outsideFacts(privateFacts))).toMatchObject({
      reason: undefined,
      channels: [],
    });
    expect(planDescriptors([listener], outsideFacts(facts)).reason).toEqual(expectedMessage);
  });

  test('is refused if an outside process holds the socket, or shares a pipe other than stdio', () => {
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

test('relays a file that the user cannot open as a stream, and refuses such a file if both read and written', () => {
  const log = (number: number, flags: number): ProcessFd => fd(number, '/root/log', { inode: 7, flags });
  const restricted = outsideFacts({ restrictedFiles: new Set(['65602:0', '65602:1', '65602:3']) });
  for (const written of [log(1, 1), log(1, 2), log(3, 1)])
    expect(planDescriptors([written], restricted).channels).toMatchObject([
      { kind: 'pipe', direction: 'out', key: 'file[1f:7]', shared: false },
    ]);
  for (const both of [log(0, 2), log(3, 2)])
    expect(planDescriptors([both], restricted).reason).toEqual(refusalLike('restricted-read-write-file'));
});

test('relays output to a deleted file as an output stream, regardless of the access mode', () => {
  const output = fd(1, '/tmp/x (deleted)', { inode: 7, flags: 2, linkCount: 0 });
  const plan = planDescriptors([output], outsideFacts({ outputFiles: new Set(['65602:1']) }));
  expect(plan.channels).toMatchObject([{ kind: 'pipe', direction: 'out', key: 'file[1f:7]', shared: true }]);
});
