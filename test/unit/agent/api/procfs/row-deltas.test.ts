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
  expect(splitRows(Buffer.concat(rows))).toEqual(rows);
  expect(splitRows(Buffer.alloc(0))).toEqual([]);
});
