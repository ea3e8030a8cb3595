// Tests `migrate --trace` on real migrations: the output must list every step, and the steps' durations must
// add up to the total.
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
});

interface Trace {
  readonly names: string;
  readonly nodes: string[];
  readonly unattributedMs: number;
  readonly totalMs: number;
  readonly sumMs: number;
}

async function trace(pid: number, target: string): Promise<Trace> {
  const lines = (await lab.output('n1', ['migrate', '--trace', String(pid), target])).split('\n');
  const rows = lines
    .slice(1, -2)
    .map((line) => /^(.*\S) +(n\d|-) +([\d.]+) +([\d.]+)%$/.exec(line)?.slice(1) ?? [line]);
  const msOf = (name: string): number => Number(rows.find((row) => row[0] === name)?.[2]);
  const steps = rows.filter((row) => row[1] !== '-');
  const shares = rows.slice(0, -1).reduce((sum, row) => sum + Number(row[3]), 0);
  expect(lines.at(-2)).toMatch(/^copy: .*; expected downtime: copy \d+ ms/);
  expect(lines.at(-1)).toMatch(new RegExp(`^${pid} runs on ${target}, frozen for [\\d.]+ ms of [\\d.]+ ms$`));
  // Ignore the step "recheck", which occurs only if the home node was delayed before the commit and had to
  // check the target again.
  const usual = steps.filter((row) => row[0] !== 'recheck');
  return {
    names: usual.map((row) => row[0]).join(', '),
    nodes: usual.map((row) => row[1] ?? ''),
    unattributedMs: msOf('between'),
    totalMs: msOf('total'),
    sumMs: (shares * msOf('total')) / 100,
  };
}

test('lists all steps of a first and an onward migration, with durations that add up to the total', async () => {
  const running = lab.spawn('n1', ['sleep', '1000']);
  const pid = await pidOf(lab, 'sleep');
  const first = await trace(pid, 'n2');
  expect(first.names).toBe(
    'describe, prepare, connect, cgroup, freeze, inspect, dump, images, send, shim, restore, record, commit, resume, deputies, relay',
  );
  expect(first.nodes.join(' ')).toBe('n1 n2 n1 n1 n1 n1 n1 n1 n1 n2 n2 n2 n1 n2 n1 n1');
  const onward = await trace(pid, 'n3');
  expect(onward.names).toBe(
    'describe, prepare, connect, freeze, inspect, streams, dump, images, send, shim, restore, record, commit, resume, discard, relay',
  );
  expect(onward.nodes.join(' ')).toBe('n2 n3 n2 n2 n2 n2 n2 n2 n2 n3 n3 n3 n1 n3 n2 n1');
  for (const { totalMs, sumMs } of [first, onward]) {
    expect(totalMs).toBeGreaterThan(0);
    expect(Math.abs(sumMs - totalMs)).toBeLessThan(0.02 * totalMs); // the percentages are rounded
  }
  // Time spent waiting for a node that gets no CPU is not attributed to any step. If such time dominates
  // these two traces, repeat the migrations until a pair is mostly attributed.
  const areMostlyAttributed = (migrations: readonly Trace[]): boolean =>
    migrations.every(({ unattributedMs, totalMs }) => unattributedMs < totalMs / 2);
  const migrateAgain = async (): Promise<Trace[]> => {
    await migrateTo(lab, pid, 'n1');
    return [await trace(pid, 'n2'), await trace(pid, 'n3')];
  };
  if (!areMostlyAttributed([first, onward])) await eventually(migrateAgain, areMostlyAttributed);
  await lab.exec('n1', ['kill', String(pid)]);
  await running.result();
});
