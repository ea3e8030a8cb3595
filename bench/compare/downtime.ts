// Comparison: the downtime of migrations in all three directions, and the time of a drain, beside plain CRIU.
import { criuCommandOf, dumpAndRestoreScript } from '../peers/plain-criu';
import type { Row } from '../report/rows';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { Stopwatch } from './stopwatch';
import { UserLab } from './user-lab';

const LARGE_MIB = 1024;
const DRAINED_PROCESSES = 50;

async function readSentMib(lab: UserLab): Promise<number> {
  const script = `awk '$1 == "eth0:" { print $10 / 1048576 }' /proc/net/dev`;
  const counters = await Promise.all(lab.nodes.map((node) => lab.root.shell(node, script)));
  return counters.reduce((sum, counter) => sum + Number(counter), 0);
}

async function measureDirections(lab: UserLab, sizeMib: number, budgetMs: number): Promise<Row[]> {
  const [migrated, baseline] = [
    await Stopwatch.start(lab, sizeMib),
    await Stopwatch.start(lab, sizeMib, 'root'),
  ];
  const plainScript = dumpAndRestoreScript(await criuCommandOf(lab.root, 'n1'), [baseline.pid]);
  const sentBeforeMib = await readSentMib(lab);
  const { leaving, onward, homeward, plain } = await interleave(budgetMs, {
    leaving: () => migrated.migrateTo('n2'),
    onward: () => migrated.migrateTo('n3'),
    homeward: () => migrated.migrateTo('n1'),
    plain: () => baseline.downtimeOf(() => lab.root.shell('n1', plainScript)),
  });
  const sentMib = ((await readSentMib(lab)) - sentBeforeMib) / (3 * leaving.length);
  await migrated.kill();
  await baseline.kill();
  const what = `downtime at ${sizeMib} MiB`;
  const values = [
    valueRow(`${what}, leaving home`, 'ms', leaving, { 'plain CRIU': plain }),
    valueRow(`${what}, onward`, 'ms', onward),
    valueRow(`${what}, homeward`, 'ms', homeward),
  ];
  if (sizeMib < LARGE_MIB)
    return [...values, atMost(1.3, ratioRow(`${what}, over plain CRIU`, leaving, plain))];
  return [
    ...values,
    atMost(1.2, ratioRow(`${what}, onward over leaving home`, onward, leaving)),
    atMost(1.2, ratioRow(`${what}, homeward over leaving home`, homeward, leaving)),
    atMost(1.05, ratioRow('bytes sent per migration, over the memory size', [sentMib], [sizeMib])),
  ];
}

/** Migrates a small and a large process around three nodes. */
export function compareDowntime(budgetMs: number): Promise<Row[]> {
  return UserLab.with({ nodes: 3 }, async (lab) => {
    await lab.installFixture('stopwatch');
    return [
      ...(await measureDirections(lab, 1, budgetMs / 3)),
      ...(await measureDirections(lab, LARGE_MIB, (2 * budgetMs) / 3)),
    ];
  });
}

/** Drains a node that has many small guests. */
export function compareDrain(budgetMs: number): Promise<Row[]> {
  return UserLab.with({}, async (lab) => {
    const start = `for _ in $(seq ${DRAINED_PROCESSES}); do setsid sleep 9999 >/dev/null 2>&1 & echo $!; done`;
    const pidsIn = (output: string): number[] => output.trim().split('\n').map(Number);
    const timeAsRoot = async (script: string): Promise<number> =>
      Number(await lab.root.shell('n1', `TIMEFORMAT=%R; { time (${script}) >/dev/null; } 2>&1`));
    const guests = pidsIn(await lab.shell(start));
    const plainScript = dumpAndRestoreScript(
      await criuCommandOf(lab.root, 'n1'),
      pidsIn(await lab.root.shell('n1', start)),
    );
    const { krg, plain } = await interleave(budgetMs, {
      krg: async () => {
        await lab.root.shell('n1', 'krgadm node noblock n2');
        await lab.shell(`for pid in ${guests.join(' ')}; do migrate $pid n2; done`);
        return timeAsRoot('krgadm nodes drain n2');
      },
      plain: () => timeAsRoot(plainScript),
    });
    const what = `draining ${DRAINED_PROCESSES} small processes`;
    return [
      valueRow(what, 's', krg, { 'plain CRIU': plain }),
      atMost(1.5, ratioRow(`${what}, over plain CRIU`, krg, plain)),
    ];
  });
}
