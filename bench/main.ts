// npm run bench [-- NAME...]: runs the figures that are named, or all but those that take too long, and
// prints the one table.
import { benchChatter } from './measures/gossip';
import { benchDistant } from './measures/remote-exec';
import { benchDirtying, dirtyingAim } from './measures/dirtying';
import { benchGap } from './measures/gap';
import { gapAims } from './report/gap-report';
import { benchHomeFiles } from './measures/home-files';
import { benchBusy, busyAims } from './measures/busy';
import { benchIdle, idleAims } from './measures/idle';
import { benchMakespan, makespanAims } from './measures/makespan';
import { benchSimulator, simulatorAim } from './measures/simulator';
import { benchSmall, smallAims } from './measures/small';
import { benchTools, toolsAims } from './measures/tools';
import { benchOverhead } from './measures/overhead';
import { benchProc, procAims } from './measures/proc';
import { benchRelay } from './measures/relay';
import { conditions, known, publish } from './report/results';
import { failure, hasFailed, rowTable, summary, type Row } from './report/rows';
import { benchRoom } from './measures/room';
import { benchSaving, savingAims } from './measures/saving';
import { benchShare, shareAims } from './measures/saving-share';
import { benchSparse, sparseAim } from './measures/sparse';
import { benchStall, stallAims } from './measures/stall';
import { benchTasks, tasksAims } from './measures/tasks';
import { benchTransfer, transferAim } from './measures/transfer';
import { benchView, viewAim } from './measures/view';
import { benchWatch, watchAim } from './measures/watch';

interface Figure {
  readonly run: (budgetMs: number) => Promise<void> | void;
  /** Its part of the forty minutes; a round that has begun is ended, and one round is always done. */
  readonly seconds: number;
  readonly unnamed: boolean;
  /** Its rows where it fails. */
  readonly aims?: readonly Row[];
}

const figures: Readonly<Record<string, Figure>> = {
  tools: { run: benchTools, seconds: 15, unnamed: true, aims: toolsAims },
  small: { run: benchSmall, seconds: 70, unnamed: true, aims: smallAims },
  busy: { run: benchBusy, seconds: 260, unnamed: true, aims: busyAims },
  idle: { run: benchIdle, seconds: 110, unnamed: true, aims: idleAims },
  makespan: { run: benchMakespan, seconds: 300, unnamed: true, aims: makespanAims },
  simulator: { run: benchSimulator, seconds: 150, unnamed: true, aims: [simulatorAim] },
  gap: { run: benchGap, seconds: 300, unnamed: true, aims: gapAims },
  dirtying: { run: benchDirtying, seconds: 50, unnamed: true, aims: [dirtyingAim] },
  stall: { run: benchStall, seconds: 100, unnamed: true, aims: stallAims },
  saving: { run: benchSaving, seconds: 120, unnamed: true, aims: savingAims },
  share: { run: benchShare, seconds: 90, unnamed: true, aims: shareAims },
  transfer: { run: benchTransfer, seconds: 70, unnamed: true, aims: [transferAim] },
  sparse: { run: benchSparse, seconds: 40, unnamed: true, aims: [sparseAim] },
  relay: { run: benchRelay, seconds: 160, unnamed: true },
  overhead: { run: benchOverhead, seconds: 150, unnamed: true },
  chatter: { run: benchChatter, seconds: 80, unnamed: true },
  proc: { run: benchProc, seconds: 60, unnamed: true, aims: procAims },
  room: { run: benchRoom, seconds: 20, unnamed: true },
  watch: { run: benchWatch, seconds: 320, unnamed: false, aims: [watchAim] },
  tasks: { run: benchTasks, seconds: 120, unnamed: true, aims: tasksAims },
  view: { run: benchView, seconds: 40, unnamed: true, aims: [viewAim] },
  'home-files': { run: benchHomeFiles, seconds: 240, unnamed: false },
  distant: { run: benchDistant, seconds: 240, unnamed: false },
};

const TOTAL_S = Object.values(figures).reduce(
  (sum, { unnamed, seconds }) => sum + (unnamed ? seconds : 0),
  0,
);

// One figure that fails does not keep the others from being measured.
async function measured(
  name: string,
  { run, seconds, aims = [{ what: name, unit: '' }] }: Figure,
  scale: number,
): Promise<boolean> {
  const where = conditions();
  try {
    await run(1000 * seconds * scale);
    return (
      known()
        .find((section) => section.name === name)
        ?.rows.some(hasFailed) !== true
    );
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    publish(
      name,
      `${where}\n\nFailed:\n\n\`\`\`\n${why.trim()}\n\`\`\``,
      aims.map((row) => ({ ...row, why: failure(error) })),
    );
    return false;
  }
}

/**
 * Exit 2 for a name that is no figure, 1 when one could not be measured. KRG_BENCH_SECONDS stretches or
 * shortens all.
 */
export async function main(names: readonly string[]): Promise<number> {
  const unknown = names.find((name) => figures[name] === undefined);
  if (unknown !== undefined) {
    process.stderr.write(
      `bench: there is no figure called ${unknown}; there are ${Object.keys(figures).join(', ')}\n`,
    );
    return 2;
  }
  const scale = Number(process.env['KRG_BENCH_SECONDS'] ?? TOTAL_S) / TOTAL_S;
  const chosen = Object.entries(figures).filter(([name, { unnamed }]) =>
    names.length === 0 ? unnamed : names.includes(name),
  );
  let failed = 0;
  for (const [name, figure] of chosen) failed += (await measured(name, figure, scale)) ? 0 : 1;
  const rows = known()
    .filter((section) => chosen.some(([name]) => name === section.name))
    .flatMap((section) => section.rows);
  process.stdout.write(
    `${chosen.length > 1 ? `${rowTable(rows)}\n` : ''}${summary(rows)}\nAll of it is in bench/results/latest.md.\n`,
  );
  return failed === 0 ? 0 : 1;
}

main(process.argv.slice(2))
  .then((code) => {
    process.exitCode = code;
  })
  .catch((error: unknown) => {
    process.stderr.write(`bench: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  });
