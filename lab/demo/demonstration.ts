// The load-balancing demo, based on the test with which ClusterKnoppix users checked their openMosix
// clusters. Runs busy loops in a lab (virtual nodes on this machine), first with balancing off and then on,
// and reports the speedup. The lab and the temporary directory are removed afterwards.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { requireRoot, usableCpus } from '../machine';
import { startLab } from '../start';
import { stopLab } from '../stop';
import { runBatch, type Batch } from './batch';
import { openPoller } from './cluster-view';
import { calibrate, LOOPS, readOutput } from './loops';
import { servePage } from './page';
import { drawComparison, drawFrame, drawLine, drawOutcome, isCorrect, type Outcome } from './render';
import type { Screen } from './screen';

export interface DemoOptions {
  /** The CPU time of one loop. */
  readonly loopCpuMs: number;
}

interface DemoContext {
  readonly screen: Screen;
  readonly folder: string;
  readonly rounds: number;
  readonly loopCpuMs: number;
  readonly signal: AbortSignal;
}

/** Runs the demo. Returns true if every loop exited with status 0 and the expected output. */
export async function demonstrate(
  options: DemoOptions,
  screen: Screen,
  signal: AbortSignal,
): Promise<boolean> {
  requireRoot();
  const folder = mkdtempSync(join(tmpdir(), 'krg-demo-'));
  try {
    screen.print(`Calibrating: each loop will use ${options.loopCpuMs / 1000} s of CPU time.`);
    const rounds = await calibrate(options.loopCpuMs, signal);
    const context: DemoContext = { screen, folder, rounds, loopCpuMs: options.loopCpuMs, signal };
    const off = await runScenario(context, false);
    const on = await runScenario(context, true);
    screen.print('', 'Results with balancing on:', ...drawOutcome(on).map(indent));
    if (on.batch.loops.every((loop) => loop.migrations === 0))
      screen.print('  No loop migrated: the loops were too short, or migration was refused.');
    screen.print('', ...drawComparison(off.batch, on.batch));
    screen.print('', 'For an interactive demo in a browser: npm run view');
    return isCorrect(off) && isCorrect(on);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

// Uses one node per CPU, but at most four nodes, and at least the two that a migration needs.
function chooseNodes(): number {
  return Math.min(4, Math.max(2, usableCpus().length));
}

async function runScenario(context: DemoContext, balance: boolean): Promise<Outcome> {
  const name = `demo${process.pid}`;
  const title = `balancing ${balance ? 'on ' : 'off'}`;
  context.screen.print('', `${LOOPS} loops started by a shell on n1, ${title.trim()}:`);
  const lab = await startLab(
    name,
    {
      nodes: chooseNodes(),
      cpus: undefined,
      balance,
      deadAfterS: undefined,
      mode: undefined,
      agent: true,
      bare: false,
      systemd: false,
      ownDisks: true,
      roots: [],
      shares: [`n1=${context.folder}`],
      clockOffset: '0',
    },
    context.signal,
  );
  // Offer the browser view only with balancing on. A manual migration during the baseline run would spoil the
  // comparison.
  const page = balance ? await servePage(lab) : undefined;
  if (page?.address !== undefined) context.screen.print(`  in a browser: ${page.address}`);
  try {
    const poller = openPoller(lab);
    const folder = join(context.folder, balance ? 'on' : 'off');
    mkdirSync(folder);
    const show = (batch: Batch, last?: boolean): void => {
      context.screen.draw(
        () => drawFrame(title, batch, context.loopCpuMs),
        () => drawLine(title, batch, context.loopCpuMs),
        last,
      );
    };
    try {
      const batch = await runBatch(lab, poller, { ...context, folder }, show, context.signal);
      show(batch, true);
      return {
        batch,
        rounds: context.rounds,
        outputs: new Map(batch.loops.map(({ number }) => [number, readOutput(folder, number)])),
      };
    } finally {
      poller.close();
    }
  } finally {
    page?.end();
    await stopLab(name);
  }
}

function indent(line: string): string {
  return `  ${line}`;
}
