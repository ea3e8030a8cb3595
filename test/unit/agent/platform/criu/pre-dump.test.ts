// Tests the requests for CRIU's pre-dump, which copies memory while the processes run, and the parsing of
// CRIU's statistics.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { dumpRequest } from '../../../../../agent/platform/criu/criu';
import {
  dumpedBytesOf,
  hasReleasedProcesses,
  preDumpLog,
  preDumpRequest,
  readDumpedBytes,
} from '../../../../../agent/platform/criu/pre-dump';
import { bytesIn, numberIn } from '../../../../../agent/platform/criu/image-format';

// The stats-dump image of `criu dump --leave-running` (CRIU 4.2.1) for a program with 32 MiB of random data,
// on a kernel without soft-dirty tracking. Almost all scanned pages were written, and no page was skipped as
// unchanged since an earlier dump.
const RECORDED_STATS = Buffer.from(
  '4059105506330957270000000a2508c6011094' +
    '8c0e18c89c0d20c0c00c28ab403000389d404000480050095809603268' +
    '00700c',
  'hex',
);

test("reads the dumped size from CRIU's statistics", () => {
  expect(dumpedBytesOf(RECORDED_STATS)).toBe((8221 + 12) * 4096);
});

test('returns undefined for an image without dump statistics', () => {
  expect(dumpedBytesOf(RECORDED_STATS.subarray(0, 8))).toBeUndefined();
  expect(
    dumpedBytesOf(Buffer.concat([RECORDED_STATS.subarray(0, 8), Buffer.from([2, 0, 0, 0, 0x12, 0])])),
  ).toBeUndefined(); // the statistics of a restore
});

// Field numbers of criu_opts in CRIU's images/rpc.proto.
const FIELD = {
  pid: 2,
  parentImg: 14,
  trackMem: 15,
  cgroupMode: 34,
  freezeCgroup: 44,
  timeout: 45,
  preDumpMode: 61,
  imagesDir: 68,
};
const optionsOf = (request: Buffer): Buffer => bytesIn(request, 2) ?? Buffer.alloc(0);
const stringOption = (request: Buffer, field: number): string | undefined =>
  bytesIn(optionsOf(request), field)?.toString();

test('requests dirty tracking, reading after the detach, a short timeout, and the previous round as parent', () => {
  const first = preDumpRequest({
    pid: 7,
    directory: '/i/1',
    freezeCgroup: '/c',
    previous: undefined,
  });
  expect(numberIn(first, 1)).toBe(13); // SINGLE_PRE_DUMP
  expect(
    [FIELD.pid, FIELD.trackMem, FIELD.preDumpMode, FIELD.cgroupMode, FIELD.timeout].map((field) =>
      numberIn(optionsOf(first), field),
    ),
  ).toEqual([7, 1, 2, 0, 2]);
  expect(
    [FIELD.imagesDir, FIELD.freezeCgroup, FIELD.parentImg].map((field) => stringOption(first, field)),
  ).toEqual(['/i/1', '/c', undefined]);
  expect(
    stringOption(
      preDumpRequest({ pid: 7, directory: '/i/2', freezeCgroup: '/c', previous: '../1' }),
      FIELD.parentImg,
    ),
  ).toBe('../1');
});

test('enables tracking and a parent image in the final dump only after pre-copy rounds', () => {
  const options = { pid: 7, directory: '/i', freezeCgroup: '/c', channels: [], hasFileLocks: false };
  const incremental = dumpRequest({ ...options, parent: '3' });
  expect([
    numberIn(optionsOf(incremental), FIELD.trackMem),
    stringOption(incremental, FIELD.parentImg),
  ]).toEqual([1, '3']);
  expect([
    numberIn(optionsOf(dumpRequest(options)), FIELD.trackMem),
    stringOption(dumpRequest(options), FIELD.parentImg),
  ]).toEqual([undefined, undefined]);
});

test("detects CRIU's detach by the pagemap of a process, and not by a pagemap of shared memory", () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-predump-'));
  try {
    expect([hasReleasedProcesses(directory), preDumpLog(directory), readDumpedBytes(directory)]).toEqual([
      false,
      '',
      undefined,
    ]);
    writeFileSync(join(directory, 'pagemap-shmem-65010.img'), '');
    expect(hasReleasedProcesses(directory)).toBe(false);
    writeFileSync(join(directory, 'pagemap-65010.img'), '');
    writeFileSync(join(directory, 'stats-dump'), RECORDED_STATS);
    expect(hasReleasedProcesses(directory)).toBe(true);
    expect(readDumpedBytes(directory)).toBe((8221 + 12) * 4096);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
