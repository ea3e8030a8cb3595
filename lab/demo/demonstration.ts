// The load-balancing demo, based on the test with which ClusterKnoppix users checked their openMosix
// clusters. Runs busy loops in a cluster on this machine (demo-cluster.ts), first with balancing off and then
// on, and reports the speedup. The cluster and the temporary directory are removed afterwards.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { treeFile } from '../layout';
import { usableCpus } from '../machine';
import { runBatch, type Batch } from './batch';
import { openPoller } from './cluster-view';
import { withDemoCluster } from './demo-cluster';
import type { DemoCluster } from './running-cluster';
import { calibrate, LOOPS, readOutput } from './loops';
import { servePage } from './page';
import { drawComparison, drawFrame, drawLine, drawOutcome, isCorrect, type Outcome } from './render';
import type { Screen } from './screen';
import { startWatchdog } from './watchdog';

export interface DemoOptions {
  /** The CPU time of one loop. */
  readonly loopCpuMs: number;
}

interface DemoContext {
  readonly cluster: DemoCluster;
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
  const folder = mkdtempSync(join(tmpdir(), 'krg-demo-'));
  const plan = { name: `demo${process.pid}`, nodes: chooseNodes(), shares: [folder], print: screen.print };
  const watchdog = startWatchdog('rm -rf "$1"', [folder]);
  try {
    return await withDemoCluster(plan, signal, async (cluster) => {
      screen.print(
        `To watch from another terminal: KRG_SOCKET=${cluster.socket} ${treeFile('bin/mosmon')}`,
        `Calibrating: each loop will use ${options.loopCpuMs / 1000} s of CPU time.`,
      );
      const rounds = await calibrate(options.loopCpuMs, signal, cluster.loop);
      return compare({ cluster, screen, folder, rounds, loopCpuMs: options.loopCpuMs, signal });
    });
  } finally {
    watchdog.cancel();
    rmSync(folder, { recursive: true, force: true });
  }
}

async function compare(context: DemoContext): Promise<boolean> {
  const { screen, cluster } = context;
  const off = await runScenario(context, false);
  const on = await runScenario(context, true);
  screen.print('', 'Results with balancing on:', ...drawOutcome(on).map(indent));
  if (on.batch.loops.every((loop) => loop.migrations === 0))
    screen.print('  No loop migrated: the loops were too short, or migration was refused.');
  screen.print('', ...drawComparison(off.batch, on.batch));
  if (!cluster.hasOwnCpus)
    screen.print('(without taskset, every node uses all CPUs, so balancing saves no time)');
  screen.print('', 'For an interactive demo in a browser: npm run view');
  return isCorrect(off) && isCorrect(on);
}

// A lab has one node per CPU, but at most four nodes, and at least the two that a migration needs.
function chooseNodes(): number {
  return Math.min(4, Math.max(2, usableCpus().length));
}

async function runScenario(context: DemoContext, balance: boolean): Promise<Outcome> {
  const { cluster, screen, loopCpuMs } = context;
  const title = `balancing ${balance ? 'on ' : 'off'}`;
  screen.print('', `${LOOPS} loops started by a shell on n1, ${title.trim()}:`);
  const folder = join(context.folder, balance ? 'on' : 'off');
  mkdirSync(folder);
  const show = (batch: Batch, last?: boolean): void => {
    screen.draw(
      () => drawFrame(title, batch, loopCpuMs),
      () => drawLine(title, batch, loopCpuMs),
      last,
    );
  };
  // Offer the browser view only with balancing on. A manual migration during the baseline run would spoil the
  // comparison.
  const page = balance ? await servePage(cluster.socket) : undefined;
  if (page?.address !== undefined) screen.print(`  in a browser: ${page.address}`);
  const poller = openPoller(cluster.socket);
  try {
    if (balance) await poller.enableBalancing();
    const batch = await runBatch(cluster, poller, { ...context, folder }, show, context.signal);
    show(batch, true);
    return {
      batch,
      rounds: context.rounds,
      outputs: new Map(batch.loops.map(({ number }) => [number, readOutput(folder, number)])),
    };
  } finally {
    poller.close();
    page?.end();
  }
}

function indent(line: string): string {
  return `  ${line}`;
}
