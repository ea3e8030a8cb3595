// Whatever is said to an agent, by other nodes, by users or by root, it goes on, answers within a second, and
// keeps its size. KRG_LONG=1: a million calls.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { ATTACKER } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { agentRssKib, connectTo } from '../helpers/node-client';

const RPC_FUZZER = join(__dirname, '../helpers/fuzz-client.cjs');
const FRAME_FUZZER = join(__dirname, '../fixtures/fuzz-frames.py');
const NATIVE = join(__dirname, '../../native/build');
const CALLS = process.env['KRG_LONG'] === '1' ? 333_000 : 3_300; // of each of the three
const TIMEOUT_MS = 110_000 + 20 * CALLS;
// the heap of a busy Node.js breathes; a kilobyte kept of each of the many would be as much
const MAX_GROWTH_KIB = 100 << 10;
const SEED = 20_261; // the same nonsense every time, so that what is found can be found again
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
});
afterAll(async () => {
  await lab.stop();
});

const agentPid = (): Promise<string> =>
  lab.output('n1', ['pgrep', '-of', '^/[^ ]*node .*dist/agent/main.js']);

async function runFuzzer(node: string, args: readonly string[]): Promise<Record<string, number>> {
  const { stdout, stderr, code } = await lab.exec(node, args, { timeoutMs: TIMEOUT_MS, cwd: '/' });
  expect({ stderr, code }).toEqual({ stderr: '', code: 0 });
  return JSON.parse(stdout) as Record<string, number>;
}

/** Asks n1 what is asked all the time until `work` is done: how long 19 of 20 answers took at most, in ms. */
async function p95LatencyDuring(work: Promise<unknown>): Promise<number> {
  const agent = connectTo(lab, 'n1');
  const latenciesMs: number[] = [];
  const isDone = work.then(() => true);
  do {
    const startMs = performance.now();
    await agent.config();
    latenciesMs.push(performance.now() - startMs);
  } while (!(await Promise.race([isDone, delay(50)])));
  agent.close();
  return latenciesMs.sort((first, second) => first - second)[Math.floor(0.95 * latenciesMs.length)] ?? 0;
}

test.each([
  ['another node', 'n2', 0, ['10.77.0.1']],
  ['a user', 'n1', ATTACKER, []],
  ['root', 'n1', 0, []],
])(
  'nonsense of %s',
  async (_caller, node, uid, addresses) => {
    const fuzz = (count: number, seed: number): Promise<Record<string, number>> =>
      runFuzzer(node, [
        ...['setpriv', '--reuid', String(uid), '--regid', String(uid), '--clear-groups'],
        ...['node', RPC_FUZZER, String(count), String(seed), ...addresses],
      ]);
    const pid = await agentPid();
    await fuzz(200, 1); // what is loaded late is there then
    const before = await agentRssKib(lab, 'n1');
    const fuzzing = fuzz(CALLS, SEED);
    const latencyMs = await p95LatencyDuring(fuzzing);
    const counts = await fuzzing;
    const after = await agentRssKib(lab, 'n1');
    process.stderr.write(
      `${JSON.stringify(counts)}, answers within ${Math.round(latencyMs)} ms, ${before} KiB before and ${after} KiB after\n`,
    );
    expect(counts['messages']).toBe(CALLS);
    // some of it makes sense, and reaches what there is
    expect(counts['status 0'] ?? 0).toBeGreaterThan(CALLS / 10);
    expect(latencyMs).toBeLessThan(1000);
    expect(await agentPid()).toBe(pid);
    await eventually(
      () => lab.output('n1', ['krgadm', 'nodes', 'status']),
      (output) => output === '1:online\n2:online',
    );
    expect(after - before).toBeLessThan(MAX_GROWTH_KIB);
    // no exception that nobody caught
    expect(readFileSync(`/run/krglab-${lab.name}/n1/krgd.log`, 'utf8')).not.toMatch(/^\s+at .*agent\//m);
  },
  TIMEOUT_MS,
);

test(
  'nonsense to the programs that hold streams and memory',
  async () => {
    const count = CALLS / 6;
    const report = JSON.parse(
      await lab.output('n1', ['python3', FRAME_FUZZER, NATIVE, String(count), String(SEED)], {
        timeoutMs: TIMEOUT_MS,
      }),
    ) as { frames: number; bad: readonly unknown[] };
    expect(report.bad).toEqual([]);
    expect(report.frames).toBeGreaterThanOrEqual(count);
  },
  TIMEOUT_MS,
);
