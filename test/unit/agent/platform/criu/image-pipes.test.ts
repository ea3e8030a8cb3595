// Tests the edits to CRIU's images for pipes and FIFOs that lead outside the migrating process tree.
import {
  namedPipes,
  withoutContents,
  withRenamedPipes,
} from '../../../../../agent/platform/criu/image-pipes';
import { bytesIn, entriesOf, imageOf, numberIn } from '../../../../../agent/platform/criu/image-format';
import { NumberSet } from '../../../../../proto/number-set';

// The helpers build entries of files.img: a pipe (id, pipe_id, flags), a regular file (id, flags, name, mode)
// and a FIFO (id, pipe_id, regf_id).
const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const nestedField = (field: number, body: number[]): number[] => [
  ...(field < 16 ? [(field << 3) | 2] : [(((field << 3) | 2) & 0x7f) | 0x80, field >> 4]),
  body.length,
  ...body,
];
const PIPE_ENTRY = (id: number, flags: number): number[] => nestedField(18, [0x08, 9, 0x10, id, 0x18, flags]);
const FILE_ENTRY = (id: number, flags: number, name: string): number[] =>
  nestedField(3, [0x08, id, 0x10, flags, ...nestedField(6, [...Buffer.from(name)]), 0x50, 0x80, 0x20]);
const FIFO_ENTRY = (id: number, file: number): number[] => nestedField(17, [0x08, 8, 0x10, id, 0x18, file]);
const filesImage = (...messages: number[][]): Buffer =>
  imageOf(
    HEADER,
    messages.map((message) => ({ message: Buffer.from(message), raw: Buffer.alloc(0) })),
  );

test('renumbers only the write end of the given pipe', () => {
  const before = filesImage(PIPE_ENTRY(7, 0), PIPE_ENTRY(7, 1), PIPE_ENTRY(8, 1));
  const after = withRenamedPipes(before, [
    { kind: 'pipe', key: 'pipe:[7]', restoreKey: 'pipe:[7]' },
    { kind: 'pipe', key: 'pipe:[7]', restoreKey: 'pipe:[99]' },
  ]);
  expect(entriesOf(after).map(({ message }) => numberIn(bytesIn(message, 18) ?? HEADER, 2))).toEqual([
    7, 99, 8,
  ]);
  expect(withRenamedPipes(before, [])).toEqual(before);
});

test('sets O_NOATIME as a mark only on pipes that are open for both reading and writing', () => {
  const O_NOATIME = [0x80, 0x80, 0x10];
  const flags = (...entry: number[]): number[] =>
    entriesOf(withRenamedPipes(filesImage(nestedField(18, [0x08, 9, 0x10, 7, 0x18, ...entry])), [])).map(
      ({ message }) => numberIn(bytesIn(message, 18) ?? HEADER, 3) ?? 0,
    );
  expect([flags(2), flags(1), flags(...O_NOATIME)]).toEqual([[0o1000002], [1], [0]]);
});

test('drops the mode of a FIFO, renames its write end, and leaves regular files byte for byte', () => {
  const before = filesImage(
    FILE_ENTRY(1, 0, 'file[1:a]'),
    FILE_ENTRY(2, 1, 'file[1:a]'),
    FILE_ENTRY(3, 1, '/x'),
    FIFO_ENTRY(10, 1),
    FIFO_ENTRY(11, 3),
  );
  const after = withRenamedPipes(before, [{ kind: 'pipe', key: 'file[1:a]', restoreKey: 'file[1:a] out' }]);
  const found = entriesOf(after)
    .map(({ message }) => bytesIn(message, 3))
    .filter((file) => file !== undefined);
  expect(found.map((file) => [String(bytesIn(file, 6)), numberIn(file, 10)])).toEqual([
    ['file[1:a]', undefined],
    ['file[1:a] out', undefined],
    ['/x', 4096],
  ]);
  expect(entriesOf(after)[2]).toEqual(entriesOf(before)[2]);
  expect(namedPipes(before, new Set(['file[1:a]']))).toEqual(new NumberSet([10]));
});

test('makes a read-write file that is relayed as a stream write-only, and clears O_NOFOLLOW', () => {
  const NOFOLLOW = [0x82, 0x80, 0x08]; // O_RDWR | O_NOFOLLOW
  const file = nestedField(3, [0x08, 1, 0x10, ...NOFOLLOW, ...nestedField(6, [...Buffer.from('file[1:a]')])]);
  const after = withRenamedPipes(filesImage(file), [
    { kind: 'pipe', key: 'file[1:a]', restoreKey: 'file[1:a]' },
  ]);
  expect(entriesOf(after).map(({ message }) => numberIn(bytesIn(message, 3) ?? HEADER, 2))).toEqual([1]);
});

test('drops the buffered data of an external FIFO, and keeps the data of other FIFOs', () => {
  const entry = (id: number, text: string): { message: Buffer; raw: Buffer } => ({
    message: Buffer.from([0x08, id, 0x10, text.length, 0x18, 5]),
    raw: Buffer.from(text),
  });
  const bytes = (message: Buffer): number => numberIn(message, 2) ?? 0;
  const after = withoutContents(imageOf(HEADER, [entry(1, 'one'), entry(2, 'two')]), new NumberSet([1]));
  expect(
    entriesOf(after, bytes).map(({ message, raw }) => [
      numberIn(message, 1),
      numberIn(message, 3),
      String(raw),
    ]),
  ).toEqual([
    [1, 5, ''],
    [2, 5, 'two'],
  ]);
});
