// Tests the delta encoding with which a node sends its process rows to other nodes for the cluster-wide
// /proc. A row holds the /proc files of one process or thread. A series is the output of one encoder
// instance.
import { RowDeltaDecoder, RowDeltaEncoder } from '../../../../../agent/api/procfs/row-deltas';
import { encodeRow, splitRows, type ViewRow } from '../../../../../agent/api/procfs/row-format';

const row = (pid: number, status = 'S', tgid = pid): ViewRow => ({
  pid,
  tgid,
  uid: 1,
  gid: 2,
  startTicks: 3,
  processor: 4,
  head: `${pid} (x) S`,
  middle: 'm',
  tail: 't',
  status,
  cmdline: 'a\0',
  files: new Map([['wchan', '0']]),
});
const encoded = (...rows: ViewRow[]): Buffer[] => rows.map(encodeRow);

test('sends only changed rows, from which the receiver rebuilds all rows', () => {
  const series = new RowDeltaEncoder(7);
  const receiver = new RowDeltaDecoder();
  const first = encoded(row(1), row(2), row(3), row(9, 'S', 3));
  const initial = series.encode(first, receiver);
  expect(initial.rows).toHaveLength(4);
  receiver.apply(initial);
  const second = encoded(row(1), row(2, 'R'), row(4), row(9, 'S', 3));
  const changes = series.encode(second, receiver);
  expect(changes.rows).toEqual(encoded(row(2, 'R'), row(4)));
  receiver.apply(changes);
  expect(Buffer.concat(receiver.currentRows())).toEqual(Buffer.concat(second));
});

test('sends all rows to a receiver that knows another series, and ignores a late reply', () => {
  const series = new RowDeltaEncoder(7);
  const receiver = new RowDeltaDecoder();
  receiver.apply(new RowDeltaEncoder(6).encode(encoded(row(8)), receiver));
  const old = series.encode(encoded(row(1)), receiver);
  const late = series.encode(encoded(row(1), row(2)), receiver);
  const last = series.encode(encoded(row(1, 'R')), receiver);
  expect(old.rows).toHaveLength(1);
  receiver.apply(last);
  receiver.apply(late);
  expect(receiver.currentRows()).toEqual(encoded(row(1, 'R')));
});

test('splits concatenated rows', () => {
  const rows = encoded(row(1), row(2, 'longer'), row(3));
  expect(splitRows(Buffer.concat(rows), 3)).toEqual(rows);
  expect(splitRows(Buffer.alloc(0), 3)).toEqual([]);
});

test('rejects malformed rows, and too many rows', () => {
  const valid = encodeRow(row(1));
  const withU32 = (offset: number, value: number): Buffer => {
    const bytes = Buffer.from(valid);
    bytes.writeUInt32LE(value, offset);
    return bytes;
  };
  const malformed = [
    withU32(0, 0), // the row's length
    withU32(0, valid.length + 1),
    withU32(32, 0xff), // the first part's number
    withU32(33, 2 ** 32 - 1), // the first part's length
    encodeRow({ ...row(1), head: 'x'.repeat(1000) }),
    encodeRow({ ...row(1), startTicks: NaN }),
    Buffer.concat([valid, Buffer.alloc(1)]),
    Buffer.concat([valid, valid, valid]),
  ];
  expect(malformed.map((bytes) => splitRows(bytes, 2))).toEqual(malformed.map(() => undefined));
});

test('keeps at most 16 MiB of rows, however many deltas add rows', () => {
  const [sender, receiver] = [new RowDeltaEncoder(1), new RowDeltaDecoder()];
  const rows = encoded(...[1, 2, 3, 4].map((pid) => row(pid, 'x'.repeat(6 << 20))));
  for (let count = 1; count <= rows.length; count++)
    receiver.apply(sender.encode(rows.slice(0, count), receiver));
  expect(receiver.currentRows()).toHaveLength(2);
});
