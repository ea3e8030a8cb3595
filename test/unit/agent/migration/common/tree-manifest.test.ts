// Tests the manifest that accompanies the CRIU images of a migrating process tree.
import { mkdtempSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { encodeFrame, FRAME } from '../../../../../agent/platform/native/frames';
import {
  readStreams,
  readManifest,
  writeManifest,
} from '../../../../../agent/migration/common/tree-manifest';

const directory = mkdtempSync(join(tmpdir(), 'krg-unit-'));

afterAll(() => {
  rmSync(directory, { recursive: true });
});

const PLAN = {
  mode: 'postcopy',
  lazy: [{ pid: 65601, ranges: [{ start: 0x7f0000000000, end: 0x7f0000100000 }] }],
  precopyRounds: 2,
} as const;
const STATE = encodeFrame(FRAME.state, Buffer.from([0, 255, 10]));

test('reads a manifest back like a protobuf message, with default values for omitted fields', () => {
  writeManifest(
    directory,
    {
      tree: { pid: 65601, generation: 3, migrationId: 7 },
      channels: [{ id: 1, kind: 'pipe', fd: -1 }],
      processes: [{ pid: 65601, comm: 'awk', args: ['awk', '{}'] }],
      startTimeMs: 1_790_000_000_000,
    },
    PLAN,
    STATE,
  );
  const { description, ...plan } = readManifest(directory);
  expect(plan).toEqual(PLAN);
  expect(description.tree).toEqual({ pid: 65601, generation: 3, migrationId: 7 });
  expect(description.channels).toEqual([
    { id: 1, kind: 'pipe', direction: '', fd: -1, pid: 0, key: '', path: '', tty: '', shared: false },
  ]);
  expect(description.processes[0]).toMatchObject({
    pid: 65601,
    ppid: 0,
    comm: 'awk',
    args: ['awk', '{}'],
    capabilities: '',
  });
  expect([description.startTimeMs, description.files, description.hugePagesBytes]).toEqual([
    1_790_000_000_000,
    [],
    0,
  ]);
  expect(readStreams(directory)).toEqual(STATE);
});

test('returns no stream state for a tree that has never migrated, and throws if the manifest is missing', () => {
  const empty = mkdtempSync(join(directory, 'x'));
  expect(readStreams(empty)).toBeUndefined();
  expect(() => readManifest(empty)).toThrow(/ENOENT/);
});

test('rejects or neutralizes forged contents that would inject arguments into a program run by root', () => {
  const write = (comm: string, streams: Buffer): void =>
    writeManifest(directory, { processes: [{ pid: 65601, comm }] }, PLAN, streams);
  write('awk\0user=0:0:0:', STATE);
  expect(() => readManifest(directory)).toThrow(
    'invalid process tree description in the images: processes.comm contains a NUL character',
  );
  write('awk', Buffer.concat([STATE, encodeFrame(FRAME.plan, Buffer.from('arg=/tmp/x\0'))]));
  expect(() => readStreams(directory)).toThrow('invalid stream state in the images');
  const range = { start: '1000', end: '2000\0cgroup=/' } as never;
  writeManifest(directory, {}, { ...PLAN, lazy: [{ pid: 1, ranges: [range] }] }, undefined);
  expect(readManifest(directory).lazy).toEqual([{ pid: 1, ranges: [{ start: 1000, end: NaN }] }]);
});

test.each([
  ['krg-unit', 17],
  ['krg-memory', 97],
])("refuses to read a %s file that is large enough to exhaust the agent's memory", (name, mebibytes) => {
  const sent = mkdtempSync(join(directory, 'large'));
  writeManifest(sent, {}, PLAN, STATE);
  truncateSync(join(sent, name), mebibytes << 20);
  expect(() => readManifest(sent)).toThrow(`${name} exceeds the size limit`);
});
