// Fuzzes an untrusted node's replies to ProcView, from the gate to the encoded cluster-wide /proc. The view may
// show only the node's own processes and its confirmed guest, with the guest's true owner and without
// control characters. The size of the view must stay proportional to the size of the replies.
//
// Covers: agent/api/procfs/row-format.ts agent/api/procfs/untrusted-rows.ts agent/api/procfs/row-deltas.ts
// Covers: agent/api/procfs/sections.ts agent/api/procfs/totals.ts
// Explores: agent/api/procfs/cluster-view.ts agent/api/procfs/access.ts
import assert from 'node:assert/strict';
import { ClusterView } from '../../../agent/api/procfs/cluster-view';
import { decodeRow, encodeRow, splitRows } from '../../../agent/api/procfs/row-format';
import { decodeMessage } from '../../../agent/cluster/rpc/gate';
import { decodeControl } from '../../../agent/platform/wire/control';
import { packageDefinition, type ProcViewReply } from '../../../proto';
import { homeOf } from '../../../proto/pid';
import { FuzzInput, GUEST, UNTRUSTED, type FuzzTarget } from '../input';

const WORDS = [
  ...[
    '1 (',
    `) S${' 0'.repeat(18)}`,
    ' 1',
    '\n',
    'Uid:\t',
    'Pid:\t',
    'Name:\t',
    '\x1b',
    'cpu ',
    'cpu0 ',
    'intr ',
  ],
  ...['processor', ': 1', 'MemTotal:', ' kB', 'Hugepagesize', 'btime ', '/', '\t'],
];
const MACHINE_FILES = [
  ['stat', 512 << 10],
  ['cpuinfo', 4096 << 10],
  ['meminfo', 32 << 10],
  ['vmstat', 32 << 10],
  ['loadavg', 1024],
  ['uptime', 1024],
] as const;
const SELF = { id: 1, name: 'n1' };
const READER = { uid: 2000, gid: 2000 };
const LOCAL_VIEW = {
  rows: [],
  uptimeMs: 0,
  machine: new Map([
    ['stat', 'cpu  1\ncpu0 1\nbtime 1\n'],
    ['meminfo', 'MemTotal: 1 kB\n'],
  ]),
};

function readRow(input: FuzzInput): Buffer {
  const [pid = 0, tgid = 0, uid = 0] = [0, 1, 2].map(() => input.number() >>> 0);
  const [head = '', middle = '', tail = '', status = '', cmdline = ''] = input.list(() => input.text());
  const files = new Map(
    input.list(() => [input.pick(['environ', 'wchan', 'unknown']), input.text()] as const),
  );
  const numbers = { pid, tgid, uid, gid: uid, startTicks: input.number(), processor: 0 };
  const row = encodeRow({ ...numbers, head, middle, tail, status, cmdline, files });
  for (const [offset, byte] of input.list(() => [input.byte(), input.byte()] as const)) row[offset] = byte;
  return row;
}

function readReply(input: FuzzInput): Buffer {
  const rows = input.list(() => readRow(input));
  const reply: ProcViewReply = {
    rows: Buffer.concat(rows),
    present: Buffer.concat([...rows.map((row) => row.subarray(4, 12)), input.bytes()]),
    series: input.number(),
    generation: input.number(),
    uptimeMs: input.number(),
    machine: input.list(() => {
      const [name, maxBytes] = input.pick(MACHINE_FILES);
      return { name, text: Buffer.from(input.longText(maxBytes), 'latin1') };
    }),
  };
  return packageDefinition['krg.Peer']?.['ProcView']?.responseSerialize(reply) as Buffer;
}

function checkRow(bytes: Buffer): void {
  const { pid, tgid, uid, head, middle, tail, status, cmdline, files } = decodeRow(bytes);
  assert(head.startsWith(`${pid} (`));
  assert.match(head + middle + tail + status + cmdline, /^[\0\t\n -~\x80-\xff]*$/);
  assert.deepEqual(status.match(/^Pid:.*$/gm), [`Pid:\t${pid}`]);
  assert(!files.has('environ') || uid === READER.uid);
  if (homeOf(tgid) === UNTRUSTED.id) return;
  assert.deepEqual([tgid, uid], [GUEST.pid, GUEST.uid]);
  assert.deepEqual(status.match(/^Uid:.*$/gm), [`Uid:${`\t${GUEST.uid}`.repeat(4)}`]);
}

function checkView(view: Buffer): void {
  const { nodes, files } = decodeControl('ProcView', view);
  for (const node of nodes) {
    const rows = splitRows(node.rows, Infinity);
    assert(rows !== undefined);
    rows.forEach(checkRow);
  }
  for (const { path, text } of files)
    assert.doesNotMatch(Buffer.concat([path, text]).toString('latin1'), /[^\t\n -~]/);
}

export const fuzz: FuzzTarget = async (data) => {
  const input = new FuzzInput(data, WORDS);
  let receivedBytes = 0;
  const call = (): Promise<object> => {
    const bytes = readReply(input);
    receivedBytes += bytes.length;
    const decoded = decodeMessage('/krg.Peer/ProcView', 'response', bytes, UNTRUSTED);
    return Promise.resolve('message' in decoded ? { ok: true, value: decoded.message } : { ok: false });
  };
  const confirmGuests = (): Promise<object> => Promise.resolve(new Map([[GUEST.pid, GUEST]]));
  const peers = { self: SELF, nodes: [SELF, UNTRUSTED], on: () => undefined, call, confirmGuests };
  const cluster = new ClusterView({ peers } as never, { snapshot: () => LOCAL_VIEW } as never, () =>
    Promise.resolve('anna'),
  );
  for (let round = 0; round < 3 && !input.isEmpty; round++) {
    const view = await cluster.snapshot(['environ'], READER);
    // An untrusted node's meminfo and vmstat get the lines of this machine's files, however little has arrived.
    assert(view.length <= 32_768 + 16 * receivedBytes);
    checkView(view);
  }
};
