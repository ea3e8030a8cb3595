// Tests flow control for a migrated program in a pipeline. The writer must block when the reader stops
// reading, buffering must stay bounded, and each end must notice when the other end closes.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf, scratchDirectory, shimPidOf } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const MIB = 1 << 20;
const MAX_RELAY_BYTES = 6 * MIB; // a window in each direction, the frame buffers, and freed smaller buffers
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
 * Returns the resident anonymous memory of a process in bytes, given its PID or a pattern for the start of
 * its command line. Buffers count, but the program's code does not.
 */
async function residentBytes(node: string, process: string | number): Promise<number> {
  const pid = typeof process === 'number' ? String(process) : `$(pgrep -of '^${process}')`;
  const output = await lab.exec(node, ['bash', '-c', `grep RssAnon /proc/${pid}/status`]);
  return 1024 * Number(/(\d+) kB/.exec(output.stdout)?.[1]);
}

/**
 * Waits until a process on n1 has stopped writing, and returns the total number of bytes that the process
 * wrote.
 */
async function settledBytes(pid: number): Promise<number> {
  let last = -1;
  return eventually(
    async () => {
      const before = last;
      last = Number(
        /wchar: (\d+)/.exec(
          (await lab.exec('n1', ['bash', '-c', `sleep 0.5; cat /proc/${pid}/io`])).stdout,
        )?.[1],
      );
      return last === before ? last : -1;
    },
    (bytes) => bytes >= 0,
  );
}

test('blocks the writer and bounds buffering when the reader behind a migrated process stops reading', async () => {
  const filePrefix = `${scratch.path}/sleeper`;
  const running = lab.exec(
    'n1',
    [
      'bash',
      '-c',
      `yes | bash -c 'echo $$ > ${filePrefix}.pid; exec cat' | (until [ -e ${filePrefix}.go ]; do sleep 0.05; done; head -c ${20 * MIB} | md5sum); echo \${PIPESTATUS[*]}`,
    ],
    { timeoutMs: 60_000 },
  );
  const pid = await readPidFile(`${filePrefix}.pid`);
  const writer = await pidOf(lab, 'yes');
  const agents = async (): Promise<number[]> =>
    Promise.all(['n1', 'n2'].map((node) => residentBytes(node, 'krgd ')));
  await migrateTo(lab, pid, 'n2');
  const before = await agents();
  expect(await settledBytes(writer)).toBeLessThan(4 * MIB);
  (await agents()).forEach((bytes, index) => expect(bytes - (before[index] ?? 0)).toBeLessThan(64 * MIB));
  expect(await residentBytes('n1', pid)).toBeLessThan(MAX_RELAY_BYTES);
  const shimRelay = await lab.output('n2', ['sh', '-c', `echo ${shimPidOf(pid, 'relay')}`]);
  expect(await residentBytes('n2', Number(shimRelay))).toBeLessThan(MAX_RELAY_BYTES);
  writeFileSync(`${filePrefix}.go`, '');
  const expected = createHash('md5')
    .update('y\n'.repeat(10 * MIB))
    .digest('hex');
  expect((await running).stdout).toBe(`${expected}  -\n141 141 0\n`);
});

const UNREAD_TERMINAL = `import os, pty, sys
pid, master = pty.fork()
if pid == 0: os.execvp("yes", ["yes"])
while open("/proc/%d/comm" % pid).read() != "yes\\n": pass
open(sys.argv[1], "w").write("%d\\n" % pid)
os.waitpid(pid, 0)`;

test('uses no CPU on the remote node for a terminal that nobody reads', async () => {
  const filePrefix = `${scratch.path}/terminal`;
  const running = lab.exec('n1', ['/usr/bin/python3', '-c', UNREAD_TERMINAL, filePrefix]);
  const pid = await readPidFile(filePrefix);
  await migrateTo(lab, pid, 'n2');
  // Takes two samples, one second apart, of the I/O counters of yes and the CPU ticks of its shim's relay (the
  // process that relays the terminal on n2).
  const sampleScript = `look() { cat /proc/$(pgrep -x yes)/io | md5sum; awk '{print $14 + $15}' /proc/${shimPidOf(pid, 'relay')}/stat; }; look; sleep 1; look`;
  const [, from, , to] = await eventually(
    async () => (await lab.output('n2', ['bash', '-c', sampleScript])).split('\n'),
    ([before, , after]) => before === after, // yes is blocked, so all buffers are full
  );
  expect(Number(to) - Number(from)).toBeLessThan(15); // of 100 ticks per second
  await lab.output('n1', ['kill', '-KILL', String(pid)]);
  await running;
});

test.each([
  ['sends SIGPIPE to a migrated writer whose reader exits', 'yes', '141'],
  [
    'returns EPIPE to a writer that ignores SIGPIPE',
    'trap "" PIPE; yes',
    '1 yes: standard output: Broken pipe',
  ],
])('%s', async (_name, command, status) => {
  const filePrefix = `${scratch.path}/${++runs}`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `bash -c 'echo $$ > ${filePrefix}.pid; ${command.replace('yes', 'exec yes')}' 2> ${filePrefix}.err | (until [ -e ${filePrefix}.go ]; do sleep 0.05; done; head -c 10); echo \${PIPESTATUS[0]} $(cat ${filePrefix}.err)`,
  ]);
  await migrateTo(lab, await readPidFile(`${filePrefix}.pid`), 'n2');
  writeFileSync(`${filePrefix}.go`, '');
  expect((await running).stdout).toBe(`y\ny\ny\ny\ny\n${status}\n`);
});

test('gives a migrated reader all data and then end-of-file when the writer exits', async () => {
  const filePrefix = `${scratch.path}/end`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `(until [ -e ${filePrefix}.go ]; do sleep 0.05; done; seq 200000) | bash -c 'echo $$ > ${filePrefix}.pid; exec md5sum'`,
  ]);
  await migrateTo(lab, await readPidFile(`${filePrefix}.pid`), 'n2');
  writeFileSync(`${filePrefix}.go`, '');
  const numbers = Array.from({ length: 200_000 }, (_unused, index) => `${index + 1}\n`).join('');
  expect((await running).stdout).toBe(`${createHash('md5').update(numbers).digest('hex')}  -\n`);
});
