// Tests how remote exec (starting a program on another node) describes a program's file descriptors and
// arguments. A channel is a pipe, socket or terminal that is relayed between the home node and the program.
import {
  encodeDescriptors,
  planFileStreams,
  groupPossibleDuplicates,
} from '../../../../../agent/scheduling/remote-exec/program-descriptors';
import { parseProgram, withDescriptors } from '../../../../../agent/scheduling/remote-exec/program';
import type { ChannelPlan } from '../../../../../agent/platform/native/channel';
import type { ProcFd } from '../../../../../agent/platform/linux/proc/proc';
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
    value: ['as=0:0:0', 'as=1:1:4001', 'as=2:2:2', 'as=7:3:2'],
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
    value: ['as=0:1:0', 'as=1:2:2001', 'as=2:2:2001'],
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
    value: ['open=0:0:0:/dev/null', 'open=1:2001:12:/tmp/a log', 'dup=2:1', 'open=9:200000:0:/tmp'],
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

test('parses only the program fields that the home node needs, and forwards the full text', () => {
  const text = Buffer.from(
    'arg=/opt/bin/a-rather-long-name\0arg=PATH=/x\0env=A=\nB\0env=PATH=/one:/two\0cwd=/work\0nice=3\0',
  );
  const program = parseProgram(text);
  expect(program).toMatchObject({
    args: ['/opt/bin/a-rather-long-name', 'PATH=/x'],
    comm: 'a-rather-long-n',
    cwd: '/work',
    path: '/one:/two',
  });
  expect(withDescriptors(program!, ['as=0:0:0']).toString()).toBe(`${text.toString()}as=0:0:0\0`);
  expect(withDescriptors(program!, [], true).toString()).toBe(
    `${text.toString()}env=SYSTEMCTL_FORCE_BUS=1\0`,
  );
  expect(parseProgram(Buffer.from('arg=funny\0exec=./bin/real\0'))).toMatchObject({
    args: ['funny'],
    file: './bin/real',
    comm: 'real',
  });
  expect(program?.file).toBeUndefined();
  expect(parseProgram(Buffer.from('env=PATH=/one\0'))).toBeUndefined();
  expect(parseProgram(Buffer.alloc(0))).toBeUndefined();
});
