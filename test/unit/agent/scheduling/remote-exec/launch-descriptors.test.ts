// Tests how remote exec (starting a program on another node) describes a program's file descriptors and
// arguments. A channel is a pipe, socket or terminal that is relayed between the home node and the program.
import {
  encodeDescriptors,
  planFileStreams,
  planLaunch,
  groupPossibleDuplicates,
} from '../../../../../agent/scheduling/remote-exec/program-descriptors';
import {
  decodeClaims,
  summarizeProgram,
  withDescriptors,
} from '../../../../../agent/scheduling/remote-exec/program';
import type { OutsideFacts } from '../../../../../agent/migration/preflight/plan-descriptors';
import type { ChannelPlan } from '../../../../../agent/platform/native/channel';
import type { ProcFd } from '../../../../../agent/platform/linux/proc/proc';
import {
  decodeControl,
  encodeControl,
  type ProgramState__Output,
} from '../../../../../agent/platform/wire/control';
import { launchClaims, NO_BITS, programState } from '../../../../helpers/launch-claims';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const PIPE = 0o010600;
const DEVICE = 0o020666;
const REGULAR = 0o100644;

function fd(number: number, link: string, overrides: Partial<ProcFd> = {}): ProcFd {
  return {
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
  };
}

function channel(overrides: Partial<ChannelPlan>): ChannelPlan {
  return {
    id: 0,
    kind: 'pipe',
    direction: 'in',
    fd: 0,
    pid: 65602,
    key: 'pipe:[1]',
    restoreKey: 'pipe:[1]',
    path: '',
    shared: false,
    ...overrides,
  };
}

test('maps descriptors to channels by direction, so the two ends of a pipe use two channels', () => {
  const channels = [
    channel({}),
    channel({ id: 1, direction: 'out' }),
    channel({ id: 2, kind: 'tty', direction: 'io', key: 'tty[1:2]', path: '/dev/pts/3' }),
    channel({ id: 3, kind: 'sock', direction: 'io', key: 'unix[7]' }),
  ];
  const openFds = [
    fd(0, 'pipe:[1]', { mode: PIPE }),
    fd(1, 'pipe:[1]', { mode: PIPE, flags: 0o4001 }),
    fd(2, '/dev/pts/3', { mode: DEVICE, flags: 2 }),
    fd(7, 'socket:[7]', { mode: 0o140777, inode: 7, flags: 2 }),
  ];
  expect(encodeDescriptors(openFds, channels, new Map())).toEqual({
    ok: true,
    value: [
      { fd: 0, channel: 0, flags: 0 },
      { fd: 1, channel: 1, flags: 0o4001 },
      { fd: 2, channel: 2, flags: 2 },
      { fd: 7, channel: 3, flags: 2 },
    ],
  });
});

test('relays each open file as a stream when the target cannot see the files of the home node', () => {
  const openFds = [
    fd(0, '/home/list', { pos: 7 }),
    fd(1, '/home/log', { flags: 0o2001 }),
    fd(2, '/home/log', { flags: 0o2001 }),
  ];
  const named = openFds.map((open) => ({ pid: 65602, fd: open }));
  const sameAs = new Map([[2, 1]]);
  const streams = planFileStreams(named, [channel({ id: 0, fd: 9 })], sameAs, new Map([['65602:0', 'one']]));
  expect(streams).toMatchObject({
    ok: true,
    value: [
      { id: 1, kind: 'pipe', direction: 'in', fd: 0, shared: true },
      { id: 2, kind: 'pipe', direction: 'out', fd: 1, shared: false },
    ],
  });
  expect(encodeDescriptors(openFds, streams.ok ? streams.value : [], sameAs)).toEqual({
    ok: true,
    value: [
      { fd: 0, channel: 1, flags: 0 },
      { fd: 1, channel: 2, flags: 0o2001 },
      { fd: 2, channel: 2, flags: 0o2001 },
    ],
  });
  const both = planFileStreams(
    [{ pid: 65602, fd: fd(3, '/home/base', { flags: 2 }) }],
    [],
    new Map(),
    new Map(),
  );
  expect(both).toMatchObject({
    ok: false,
    error: refusalLike('launch-read-write-file', '/home/base'),
  });
});

test('relays a locked standard stream, and leaves other locked descriptors at home', () => {
  const locked = { flags: 0o2001, locks: ['FLOCK'] };
  const open = [fd(1, '/home/log', locked), fd(2, '/home/log', locked), fd(9, '/home/lock', locked)];
  const outside = {
    sharedFiles: new Map(),
    privateListeners: new Map(),
  } as Partial<OutsideFacts> as OutsideFacts;
  const descriptors = open.map((item) => ({ pid: 65602, fd: item }));
  expect(planLaunch(descriptors, outside, new Map([[2, 1]]), true)).toMatchObject({
    value: {
      channels: [{ id: 0, kind: 'pipe', direction: 'out', fd: 1 }],
      descriptors: [
        { fd: 1, channel: 0 },
        { fd: 2, channel: 0 },
      ],
    },
  });
});

test('reopens files by path and offset, even shared files, and opens duplicated descriptors once', () => {
  const openFds = [
    fd(0, '/dev/null', { mode: DEVICE }),
    fd(1, '/tmp/a log', { flags: 0o2001, pos: 12 }),
    fd(2, '/tmp/a log', { flags: 0o2001, pos: 12 }),
    fd(9, '/tmp', { mode: 0o041777, flags: 0o200000 }),
  ];
  expect(groupPossibleDuplicates(openFds)).toEqual([[openFds[1], openFds[2]]]);
  const shared = [channel({ kind: 'file', key: 'file[1f:a]', path: '/tmp/a log', fd: 1 })];
  expect(encodeDescriptors(openFds, shared, new Map([[2, 1]]))).toEqual({
    ok: true,
    value: [
      { fd: 0, flags: 0, offset: 0, path: '/dev/null' },
      { fd: 1, flags: 0o2001, offset: 12, path: '/tmp/a log' },
      { fd: 2, duplicateOf: 1 },
      { fd: 9, flags: 0o200000, offset: 0, path: '/tmp' },
    ],
  });
});

test.each([
  ['/tmp/gone (deleted)', {}],
  ['/memfd:x (deleted)', {}],
  ['anon_inode:[eventfd]', { mode: 0o600 }],
  ['pipe:[5]', { mode: PIPE }],
  ['/dev/ptmx', { mode: DEVICE }],
])('refuses %s, which cannot be reopened by path', (link, overrides) => {
  expect(encodeDescriptors([fd(4, link, overrides)], [], new Map())).toMatchObject({
    ok: false,
    error: refusalLike('launch-descriptor-without-path', link, 4),
  });
});

test('extracts the program fields that the home node needs, and forwards the whole state', () => {
  const ids = { real: 1, effective: 2, saved: 3 };
  const sets = { inheritable: NO_BITS, permitted: NO_BITS, effective: NO_BITS };
  const capabilities = { ...sets, bounding: NO_BITS, ambient: NO_BITS };
  const credentials = {
    uids: ids,
    gids: ids,
    groups: [],
    capabilities,
    securebits: 0,
    noNewPrivs: true,
    hasFilter: true,
  };
  const { resources, role, isBackground } = launchClaims();
  const privileged = { credentials, resources, role, isBackground };
  const state = programState({
    args: ['/opt/bin/a-rather-long-name', 'PATH=/x'],
    environment: ['A=\n\udcff', 'PATH=/one:/two', 'HOME=/work'],
    directories: ['/work'],
  });
  const program = summarizeProgram({ privileged, state });
  expect(program).toMatchObject({
    args: state.args,
    comm: 'a-rather-long-n',
    cwd: '/work',
    path: '/one:/two',
  });
  expect(program.file).toBeUndefined();
  const forwarded = (specification: Buffer): object => {
    const decoded = decodeControl('LaunchSpecification', specification);
    expect(decoded.privileged).toEqual(privileged);
    return decodeControl('ProgramState', decoded.program);
  };
  const descriptors = [{ fd: 0, channel: 0, flags: 0 }];
  expect(forwarded(withDescriptors(program, descriptors))).toEqual({ ...state, descriptors });
  expect(forwarded(withDescriptors(program, [], true))).toEqual({
    ...state,
    directoryOwner: 0,
    directories: ['/work', '/'],
    environment: [...state.environment, 'SYSTEMCTL_FORCE_BUS=1'],
  });
  const redirected = programState({ args: ['funny'], file: './bin/real' });
  expect(summarizeProgram({ privileged, state: redirected })).toMatchObject({
    args: ['funny'],
    file: './bin/real',
    comm: 'real',
  });
});

test('rejects claims that are truncated, lack arguments, contain NUL or have too many fields', () => {
  const encode = (changes: Partial<ProgramState__Output>): Buffer =>
    encodeControl('LaunchClaims', launchClaims({ program: programState(changes) }));
  const valid = encode({ environment: ['A=#'] });
  expect(decodeClaims(valid)?.program.environment).toEqual(['A=#']);
  const withNul = Buffer.from(valid.toString('latin1').replace('A=#', 'A=\0'), 'latin1');
  const tooManyFields = Buffer.concat([valid, Buffer.from('3000'.repeat(1 << 20), 'hex')]); // repeats `securebits`
  for (const bytes of [Buffer.alloc(0), valid.subarray(0, -1), encode({ args: [] }), withNul, tooManyFields])
    expect(decodeClaims(bytes)).toBeUndefined();
});
