// Tests demand-driven reading of an input that a migrated program shares with processes on its home node. The
// program must consume no more data than it would locally, so that the next reader gets the rest.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;
let runs = 0;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function readPidFile(file: string): Promise<number> {
  return Number(
    await eventually(
      () => Promise.resolve(existsSync(file) ? readFileSync(file, 'utf8') : ''),
      (text) => text.endsWith('\n'),
    ),
  );
}

/**
 * Runs `reader` and then `cat` on the same pipe. The input is written after the reader has migrated to each
 * of `nodes` in turn.
 *
 * @returns the reader's output, the reader's exit status in brackets, and the input that was left for `cat`
 */
async function readThenRest(reader: string, input: string, nodes: readonly string[]): Promise<string> {
  const filePrefix = `${scratch.path}/${++runs}`;
  // Use the external printf, which makes a single write. The bash builtin writes line by line, so the amount
  // of data that the reader finds would depend on timing.
  const feed = `until [ -e ${filePrefix}.go ]; do sleep 0.05; done; env printf '${input}'; touch ${filePrefix}.fed`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `(${feed}) | (sh -c 'echo $$ > ${filePrefix}.pid; exec ${reader.replace('FED', `${filePrefix}.fed`)}'; echo "[$?]"; cat)`,
  ]);
  const pid = await readPidFile(`${filePrefix}.pid`);
  for (const node of nodes) await migrateTo(lab, pid, node);
  writeFileSync(`${filePrefix}.go`, '');
  return (await running).stdout;
}

const POLLER =
  '/usr/bin/python3 -c "import os, select\nwanted = 5\nwhile wanted > 0:\n  select.select([0], [], [])\n  wanted -= len(os.read(0, wanted))"';

test.each([
  ['a read of ten bytes', 'head -c 10', '0123456789abcdef'],
  ['a line reader that reads in blocks', 'head -n 1', 'one\\ntwo\\n'],
  ['a shell that reads byte by byte', 'bash -c "read x; read y; echo got \\$y"', 'one\\ntwo\\nthree\\n'],
  ['a reader that waits with select and reads what it needs', POLLER, '0123456789'],
  [
    'a reader that waits with epoll',
    '/usr/bin/python3 -c "import os, select\np = select.epoll()\np.register(0, 1)\np.poll()\nos.read(0, 1)"',
    '0123456789',
  ],
  [
    'a read into several buffers',
    '/usr/bin/python3 -c "import os\nos.readv(0, [bytearray(2), bytearray(3)])"',
    '0123456789',
  ],
  [
    'a program that polls for input and exits without reading',
    '/usr/bin/python3 -c "import select\nselect.select([0], [], [])"',
    '0123456789',
  ],
  ['splice', '/usr/bin/python3 -c "import os\nr, w = os.pipe()\nos.splice(0, w, 7)"', '0123456789'],
  ['a program that reads nothing', 'sh -c "until [ -e FED ]; do sleep 0.05; done"', '0123456789'],
  ['a read to end-of-file', 'cat', 'all of it'],
])('consumes the same input as a local run: %s', async (_name, reader, input) => {
  const local = await readThenRest(reader, input, []);
  expect(await readThenRest(reader, input, ['n2'])).toBe(local);
});

test('leaves the eleventh byte for the next reader after three reads with a migration before each', async () => {
  const filePrefix = `${scratch.path}/hops`;
  const steps = `for n in 3 3 4; do until [ -e ${filePrefix}.$n.$i ]; do sleep 0.05; done; i=x$i; head -c $n; done`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `printf 0123456789abcdef | (bash -c 'echo $$ > ${filePrefix}.pid; ${steps}'; echo; cat)`,
  ]);
  const pid = await readPidFile(`${filePrefix}.pid`);
  for (const [node, gate] of [
    ['n2', '3.'],
    ['n3', '3.x'],
    ['n1', '4.xx'],
  ] as const) {
    await migrateTo(lab, pid, node);
    writeFileSync(`${filePrefix}.${gate}`, '');
  }
  expect((await running).stdout).toBe('0123456789\nabcdef');
});

test('soon transfers more than one byte at a time for a program that polls a shared pipe', async () => {
  const filePrefix = `${scratch.path}/loop`;
  const loop =
    'import os, select, sys\nwhile True:\n  select.select([0], [], [])\n  data = os.read(0, 65536)\n  if not data: break\n  os.write(1, data)';
  writeFileSync(`${filePrefix}.py`, loop);
  const reader = `sh -c 'echo $$ > ${filePrefix}.pid; exec /usr/bin/python3 ${filePrefix}.py'`;
  const running = lab.exec(
    'n1',
    [
      'bash',
      '-c',
      `(until [ -e ${filePrefix}.go ]; do sleep 0.05; done; seq 500000) | (${reader}; true) | md5sum`,
    ],
    { timeoutMs: 60_000 },
  );
  await migrateTo(lab, await readPidFile(`${filePrefix}.pid`), 'n2');
  writeFileSync(`${filePrefix}.go`, '');
  expect((await running).stdout).toBe((await lab.exec('n1', ['bash', '-c', 'seq 500000 | md5sum'])).stdout);
});

test('delivers each byte of a shared pipe once despite migrations, a partition and an agent restart', async () => {
  const filePrefix = `${scratch.path}/bulk`;
  const feed = `for ((i = 1;; i++)); do seq $i 20000; [ -e ${filePrefix}.go ] && break; sleep 0.05; done; echo $i > ${filePrefix}.rounds`;
  const running = lab.exec(
    'n1',
    ['bash', '-c', `(${feed}) | (sh -c 'echo $$ > ${filePrefix}.pid; exec cat'; true) | md5sum`],
    { timeoutMs: 80_000 },
  );
  const pid = await readPidFile(`${filePrefix}.pid`);
  await migrateTo(lab, pid, 'n2');
  await lab.partition('n1', 'n2');
  await lab.heal();
  await lab.exec('n2', ['bash', '-c', "kill -9 $(pgrep -of '^krgd ')"]);
  await eventually(
    () => lab.exec('n1', ['migrate', String(pid), 'n3']),
    (done) => done.code === 0,
    40_000, // an agent takes a while to start on a busy machine
  );
  writeFileSync(`${filePrefix}.go`, '');
  const received = (await running).stdout;
  const expected = await lab.exec('n1', [
    'bash',
    '-c',
    `for i in $(seq $(cat ${filePrefix}.rounds)); do seq $i 20000; done | md5sum`,
  ]);
  expect(received).toBe(expected.stdout);
});

test('lets a shell and its migrated child read a Unix socket in turn', async () => {
  const filePrefix = `${scratch.path}/socket`;
  const parent = `
const { spawn } = require('node:child_process');
const { existsSync } = require('node:fs');
const child = spawn('bash', ['-c', 'sh -c "echo \\$\\$ > ${filePrefix}.pid; exec head -c 10"; echo; cat'], { stdio: ['pipe', 'inherit', 'inherit'] });
const timer = setInterval(() => { if (existsSync('${filePrefix}.go')) { clearInterval(timer); child.stdin.end('0123456789abcdef'); } }, 20);`;
  const running = lab.exec('n1', ['node', '-e', parent]);
  const pid = await readPidFile(`${filePrefix}.pid`);
  await migrateTo(lab, pid, 'n2');
  writeFileSync(`${filePrefix}.go`, '');
  expect((await running).stdout).toBe('0123456789\nabcdef');
});

test('does not interleave the lines of several writers', async () => {
  const filePrefix = `${scratch.path}/lines`;
  const writer = (letter: string): string =>
    `until [ -e ${filePrefix}.go ]; do sleep 0.05; done; exec awk "BEGIN { for (i = 0; i < 20000; i++) { print \\"${letter.repeat(61)}\\"; fflush() } }"`;
  const migratedWriter = `bash -c 'echo $$ > ${filePrefix}.pid; ${writer('a')}'`;
  const localWriter = writer('b');
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `(${migratedWriter} & (${localWriter}) & wait) | sort | uniq -c`,
  ]);
  const pid = await readPidFile(`${filePrefix}.pid`);
  await migrateTo(lab, pid, 'n2');
  writeFileSync(`${filePrefix}.go`, '');
  expect((await running).stdout).toBe(`  20000 ${'a'.repeat(61)}\n  20000 ${'b'.repeat(61)}\n`);
});
