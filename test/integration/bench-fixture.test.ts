// Tests the C program that the downtime benchmark migrates. The program must allocate the requested memory,
// and must log every pause in its own execution in the format that the benchmark reads.
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fixtureArguments, type MemoryProfile } from '../../bench/measures/downtime-fixture';
import { readPausesFrom, readPauseLogHeader } from '../../bench/report/pauses';
import { pollUntil } from '../../bench/measures/lab';

const STOP_MS = 5; // the fixture ignores pauses below 2 ms
const folder = mkdtempSync(join(tmpdir(), 'krg-fixture-'));
const program = join(folder, 'gap');
const recordPath = join(folder, 'notes');

beforeAll(() => {
  execFileSync('gcc', [
    '-O2',
    '-Wall',
    '-Wextra',
    '-Werror',
    '-o',
    program,
    join(__dirname, '..', '..', 'bench', 'fixtures', 'gap.c'),
  ]);
});
afterEach(() => rmSync(recordPath, { force: true }));
afterAll(() => rmSync(folder, { recursive: true }));

const readRecord = (): Buffer | undefined => (existsSync(recordPath) ? readFileSync(recordPath) : undefined);
const heartbeats = (): number => readPauseLogHeader(readRecord() ?? Buffer.alloc(24)).heartbeats;

test.each<MemoryProfile>([
  { sizeMib: 8 },
  { sizeMib: 8, dirtyMbS: 50, order: 'random' },
  { sizeMib: 8, nonZeroPageInterval: 16 },
])('keeps the memory of profile %j resident, and logs a SIGSTOP as a pause', async (memory) => {
  const child = spawn(program, [recordPath, ...fixtureArguments(memory)], { stdio: 'ignore' });
  try {
    await pollUntil(() => heartbeats() > 5 || undefined);
    const status = readFileSync(`/proc/${child.pid}/status`, 'latin1');
    expect(Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1])).toBeGreaterThanOrEqual(memory.sizeMib * 1024);
    const { pid, pauseCount } = readPauseLogHeader(readFileSync(recordPath));
    expect(pid).toBe(child.pid);
    child.kill('SIGSTOP');
    await pollUntil(() => readFileSync(`/proc/${child.pid}/stat`, 'latin1').includes(') T ') || undefined);
    const stoppedMs = Date.now();
    await pollUntil(() => Date.now() >= stoppedMs + STOP_MS || undefined);
    // Read the clock before sending SIGCONT, because the pause may end before kill() returns.
    const resumedMs = Date.now();
    child.kill('SIGCONT');
    const before = heartbeats();
    await pollUntil(() => heartbeats() > before + 5 || undefined);
    const longest = Math.max(
      ...readPausesFrom(readFileSync(recordPath), pauseCount)
        .filter(({ endMs }) => endMs >= resumedMs)
        .map(({ realMs }) => realMs),
    );
    expect(longest).toBeGreaterThanOrEqual(resumedMs - stoppedMs - 1);
  } finally {
    child.kill('SIGKILL');
  }
});
