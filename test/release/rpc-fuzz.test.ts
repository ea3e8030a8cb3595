// Fuzzes the agent's RPC interfaces as another node, as an ordinary user and as root, and fuzzes the C
// helpers. The agent must keep running, answer 95% of queries within a second, and not leak memory.
// KRG_LONG=1 sends a million calls.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { ATTACKER } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { agentRssKib, connectTo } from '../helpers/node-client';
import { nodeStates } from '../helpers/node-states';

const RPC_FUZZER = join(__dirname, '../helpers/fuzz-client.cjs');
const FRAME_FUZZER = join(__dirname, '../fixtures/fuzz-frames.py');
const NATIVE = join(__dirname, '../../native/build');
const CALLS = process.env['KRG_LONG'] === '1' ? 333_000 : 3_300; // for each of the three callers
const TIMEOUT_MS = 110_000 + 20 * CALLS;
// The limit is generous, because the heap of a busy Node.js process fluctuates. In a long run, a leak of one
// kilobyte per call still exceeds the limit.
const MAX_GROWTH_KIB = 100 << 10;
const SEED = 20_261; // fixed, so that failures are reproducible
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
});
afterAll(async () => {
  await lab.stop();
});

const agentPid = (): Promise<string> => lab.output('n1', ['pgrep', '-of', '^krgd ']);

async function runFuzzer(node: string, args: readonly string[]): Promise<Record<string, number>> {
  const { stdout, stderr, code } = await lab.exec(node, args, { timeoutMs: TIMEOUT_MS, cwd: '/' });
  expect({ stderr, code }).toEqual({ stderr: '', code: 0 });
  return JSON.parse(stdout) as Record<string, number>;
}

/**
 * Sends a cheap query to n1 every 50 ms until `work` finishes, and returns the 95th percentile of the latency
 * in ms.
 */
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
  'the agent survives random requests from %s',
  async (_caller, node, uid, addresses) => {
    const fuzz = (count: number, seed: number): Promise<Record<string, number>> =>
      runFuzzer(node, [
        ...['setpriv', '--reuid', String(uid), '--regid', String(uid), '--clear-groups'],
        ...['node', RPC_FUZZER, String(count), String(seed), ...addresses],
      ]);
    const pid = await agentPid();
    await fuzz(200, 1); // warm-up, so that lazily loaded modules count in the baseline
    const before = await agentRssKib(lab, 'n1');
    const fuzzing = fuzz(CALLS, SEED);
    const latencyMs = await p95LatencyDuring(fuzzing);
    const counts = await fuzzing;
    const after = await agentRssKib(lab, 'n1');
    process.stderr.write(
      `${JSON.stringify(counts)}, answers within ${Math.round(latencyMs)} ms, ${before} KiB before and ${after} KiB after\n`,
    );
    expect(counts['messages']).toBe(CALLS);
    // Some requests must be valid, so that the fuzzer reaches the handlers. Status 4 means that a call
    // missed the fuzzer's short deadline, which depends on the machine's load.
    expect(counts['status 0'] ?? 0).toBeGreaterThan((CALLS - (counts['status 4'] ?? 0)) / 10);
    expect(latencyMs).toBeLessThan(1000);
    expect(await agentPid()).toBe(pid);
    await eventually(
      () => lab.output('n1', ['krgadm', 'nodes', 'status']),
      (output) => nodeStates(output) === '1:online\n2:online',
    );
    expect(after - before).toBeLessThan(MAX_GROWTH_KIB);
    // The log must contain no stack trace of an uncaught exception.
    expect(readFileSync(`/run/krglab-${lab.name}/n1/krgd.log`, 'utf8')).not.toMatch(/^\s+at .*agent\//m);
  },
  TIMEOUT_MS,
);

test(
  'the deputy, the shim and krg-pages survive random frames',
  async () => {
    const count = CALLS / 6;
    const plan = encodeDeputyPlan({
      pid: 1, // a value that the random frames often contain
      name: 'deputy',
      channels: [
        { id: 0, kind: 'pipe', direction: 'in', fd: 100 },
        { id: 1, kind: 'pipe', direction: 'out', fd: 101 },
        { id: 2, kind: 'sock', direction: 'io', fd: 102 },
        { id: 3, kind: 'sock', direction: 'io', fd: 103, isShared: true },
      ],
    });
    const report = JSON.parse(
      await lab.output('n1', ['python3', FRAME_FUZZER, NATIVE, String(count), String(SEED), plan], {
        timeoutMs: TIMEOUT_MS,
      }),
    ) as { frames: number; bad: readonly unknown[] };
    expect(report.bad).toEqual([]);
    expect(report.frames).toBeGreaterThanOrEqual(count);
  },
  TIMEOUT_MS,
);
