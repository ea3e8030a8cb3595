// Tests the paging and the output of `krgadm history` against a fake agent (krgd).
import { krgadm } from '../../../../../cli/standalone/krgadm/krgadm';
import type { FinishedJob } from '../../../../../proto';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { sampleNode } from '../samples';

const USAGE = { userMs: 1000, systemMs: 500, peakBytes: 3 << 20 };
const JOB = { uid: 0, command: 'sim', nodes: [1, 2], waitMs: 250, startedMs: 1000, endedMs: 3000 };
const JOBS: FinishedJob[] = [
  { ...JOB, serial: 3, pid: 30, status: -1, isEndLate: true, usage: { userMs: 500, isPartial: true } },
  { ...JOB, serial: 2, pid: 20, status: 9, usage: USAGE },
  { ...JOB, serial: 1, pid: 10, status: 0, usage: USAGE, arguments: '7' },
];
let agent: FakeAgent;

beforeAll(async () => {
  agent = await startFakeAgent({
    nodes: () => ({ nodes: [1, 2].map((id) => sampleNode({ id, name: `n${id}` })) }),
    finishedJobs: ({ home, beforeSerial }) => {
      if (home === 2) return { refusal: { kind: 'unreachable', message: 'n2 is down' } };
      const older = JOBS.filter(({ serial }) => Number(serial) < (beforeSerial || Infinity));
      return { jobs: older.slice(0, 2), hasMore: older.length > 2 };
    },
  });
});
afterAll(() => agent.stop());

const wordsOf = (text: string): string[] =>
  text
    .trim()
    .split('\n')
    .map((line) =>
      line
        .trim()
        .replace(/\d\d-\d\d [\d:]{8}/, 'DATE')
        .replace(/ +/g, ' '),
    );

test('lists all pages, marks unknown values, and names a node that does not answer', async () => {
  const { status, out, err } = await runTool(krgadm, ['history']);
  expect(wordsOf(out)).toEqual([
    'PID USER ENDED STATUS WAIT ELAPSED CPU PEAK NODES COMMAND',
    '10 root DATE 0 0.25s 2.00s 1.50s 3.0M n1,n2 sim 7',
    '20 root DATE sig 9 0.25s 2.00s 1.50s 3.0M n1,n2 sim',
    '30 root - - 0.25s - >0.50s - n1,n2 sim',
  ]);
  expect(err).toContain('the jobs of n2 are not listed: n2 is down');
  expect(status).toBe(1);
});

test('a total that includes a lower bound is a lower bound', async () => {
  const { out } = await runTool(krgadm, ['history', '--totals']);
  expect(wordsOf(out)).toEqual(['USER JOBS FAILED WAIT CPU PEAK', 'root 3 1 0.75s >3.50s 3.0M']);
});
