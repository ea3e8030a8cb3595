// Tests the dump and restore requests sent to CRIU, the decoding of CRIU's responses, and the extraction of
// errors from CRIU's log.
import {
  deletedFileReason,
  dumpRequest,
  firstError,
  restoreRequest,
} from '../../../../../agent/platform/criu/criu';
import { decodeCriuResponse } from '../../../../../agent/platform/criu/rpc';
import { bytesIn, fieldsOf, numberIn } from '../../../../../agent/platform/criu/image-format';
import { isOlderVersion } from '../../../../../proto/criu-versions';
import { refusalLike } from '../../../../helpers/refusal-matchers';

test('extracts the first relevant error line, without the timestamp and source position', () => {
  const log = [
    '(00.000001) Version: 4.2.1',
    "(00.012345) Error (criu/sockets.c:156): sockets: Can't get 1:16 opt: Operation not supported",
    '(00.012400) Error (criu/cr-dump.c:1799): Dump files (pid: 5) failed with -1',
  ].join('\n');
  expect(firstError(log)).toBe("sockets: Can't get 1:16 opt: Operation not supported");
  expect(
    firstError(
      `(00.001) Error (criu/rlimit.c:1): rlimit: Can't setup RLIMIT_NOFILE for self: Operation not permitted\n(00.002) Error (criu/tty.c:5): the real one`,
    ),
  ).toBe('the real one');
  expect(firstError('(00.001)  65602: Error (criu/x.c:1): oops')).toBe('oops');
  expect(firstError('(00.000001) all is well')).toBeUndefined();
});

// Field numbers of criu_opts in CRIU's images/rpc.proto.
const FIELD = {
  pid: 2,
  leaveRunning: 3,
  shellJob: 7,
  fileLocks: 8,
  notifyScripts: 12,
  rstSibling: 26,
  inheritFd: 27,
  cgroupMode: 34,
  ghostLimit: 35,
  external: 37,
  freezeCgroup: 44,
  timeout: 45,
  imagesDir: 68,
};

function optionsOf(request: Buffer): Buffer {
  return bytesIn(request, 2) ?? Buffer.alloc(0);
}

function stringFields(message: Buffer, fieldNumber: number): string[] {
  return fieldsOf(message)
    .filter(({ number }) => number === fieldNumber)
    .map(({ value }) => String(value));
}

test('dumps with each pipe and terminal external once, leaves the tree alive, and ignores cgroups', () => {
  const channels = [
    { kind: 'pipe', key: 'pipe:[1]' },
    { kind: 'tty', key: 'tty[8803:1a]' },
    { kind: 'pipe', key: 'pipe:[1]' },
    { kind: 'file', key: '/f' },
  ] as const;
  const request = dumpRequest({ pid: 7, directory: '/i', freezeCgroup: '/c', channels, hasFileLocks: false });
  expect(numberIn(request, 1)).toBe(1);
  const options = optionsOf(request);
  expect(
    [FIELD.pid, FIELD.leaveRunning, FIELD.shellJob, FIELD.cgroupMode, FIELD.ghostLimit].map((field) =>
      numberIn(options, field),
    ),
  ).toEqual([7, 1, 1, 0, 256 << 20]);
  expect([FIELD.freezeCgroup, FIELD.imagesDir].flatMap((field) => stringFields(options, field))).toEqual([
    '/c',
    '/i',
  ]);
  expect(stringFields(options, FIELD.external)).toEqual(['pipe:[1]', 'tty[8803:1a]']);
  expect(numberIn(options, FIELD.fileLocks)).toBeUndefined();
});

test('enables file locks for a dump that has locks, and for every restore', () => {
  expect(
    numberIn(
      optionsOf(
        dumpRequest({ pid: 7, directory: '/i', freezeCgroup: '/c', channels: [], hasFileLocks: true }),
      ),
      FIELD.fileLocks,
    ),
  ).toBe(1);
  expect(
    numberIn(optionsOf(restoreRequest({ directory: '/i', inherit: [], isLazy: false })), FIELD.fileLocks),
  ).toBe(1);
});

test("passes each channel to a restore under CRIU's name for it, and requests notifications before the tree runs", () => {
  const request = restoreRequest({
    directory: '/i',
    inherit: [
      { fd: 200, kind: 'pipe', key: 'pipe:[1]' },
      { fd: 201, kind: 'sock', key: 'unix[5]' },
    ],
    isLazy: false,
  });
  expect(numberIn(request, 1)).toBe(2);
  const options = optionsOf(request);
  expect(
    [FIELD.rstSibling, FIELD.notifyScripts, FIELD.shellJob, FIELD.cgroupMode].map((field) =>
      numberIn(options, field),
    ),
  ).toEqual([1, 1, 1, 0]);
  const inherited = fieldsOf(options)
    .filter(({ number }) => number === FIELD.inheritFd)
    .map(({ value }) => value as Buffer);
  expect(inherited.map((entry) => [bytesIn(entry, 1)?.toString(), numberIn(entry, 2)])).toEqual([
    ['pipe:[1]', 200],
    ['socket:[5]', 201],
  ]);
});

test('encodes the unused directory descriptor as -1 in ten bytes', () => {
  expect(
    optionsOf(restoreRequest({ directory: '/i', inherit: [], isLazy: false }))
      .subarray(0, 11)
      .toString('hex'),
  ).toBe('08ffffffffffffffffff01');
});

test.each([
  ['0801100118', false],
  ['08011001', true],
  ['08011000', false],
  ['08011000420474657874', false],
])('decodes the response %s with success = %s', (hex, success) => {
  const response = Buffer.from(hex, 'hex');
  if (hex.endsWith('18')) expect(() => decodeCriuResponse(response)).toThrow();
  else expect(decodeCriuResponse(response)).toEqual({ type: 1, success });
});

test.each([
  ['4.2', '4.2.1', true],
  ['4.2.1', '4.2', false],
  ['4.10', '4.9', false],
  ['3.17.1', '4.0', true],
  ['4.2.1', '4.2.1', false],
  ['4.2.1', '', false],
])('decides whether CRIU %s is older than %s: %s', (localVersion, remoteVersion, expected) => {
  expect(isOlderVersion(localVersion, remoteVersion)).toBe(expected);
});

test('accepts a deleted file only if the file is small and has no other link', () => {
  const holder = { pid: 70, fd: 3 };
  expect(deletedFileReason('/f', 4096, 0, holder)).toBeUndefined();
  expect(deletedFileReason('/f', 300 << 20, 0, holder)).toEqual(
    refusalLike('deleted-file-too-large', 70, '/f', 3, '300 MiB', '256 MiB'),
  );
  expect(deletedFileReason('/f', 4096, 1, holder)).toEqual(
    refusalLike('deleted-file-has-other-link', 70, '/f', 3),
  );
});

test('gives CRIU more time to attach to thousands of threads', () => {
  const dump = { pid: 5, directory: '/images', freezeCgroup: '/frozen', channels: [], hasFileLocks: false };
  const timeoutFor = (threadCount: number): number | undefined =>
    numberIn(optionsOf(dumpRequest({ ...dump, threadCount })), FIELD.timeout);
  expect([timeoutFor(1), timeoutFor(3000)]).toEqual([10, 40]);
});
