// Benchmark: the frame rate of krgview's web page for a large simulated cluster, relative to the frame rate
// of an empty page.
import type { Page } from 'playwright-core';
import { join } from 'node:path';
import { skipReason, openBrowser } from '../../test/view/browser';
import { FakeCluster } from '../../test/view/fake-cluster';
import { ViewServer } from '../../web/server/view-server';
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

const NODES = 60;
/** The number of idle processes, in addition to about 700 busy ones. */
const IDLE = 2_300;
const ROUND_MS = 2_000;
const MIN_ROUNDS = 7;

/** The result row with its target, before the value is measured. */
export const viewTargetRow: Row = {
  what: 'krgview, 60 nodes and 3,000 processes: frame rate relative to an empty page',
  unit: '',
  target: { kind: 'at least', value: 0.9 },
};

/** Measures the two pages alternately. The result row is the median of the per-round ratios. */
export async function benchView(budgetMs: number): Promise<void> {
  if (skipReason !== undefined) return publish('view', skipReason, [{ ...viewTargetRow, why: skipReason }]);
  const runConditions = describeConditions();
  const agent = new FakeCluster({ nodes: NODES, idle: IDLE });
  const server = new ViewServer(agent, {
    files: join(__dirname, '../../web/page'),
    proc: '/nonexistent',
    uids: [process.getuid?.() ?? 0],
  });
  await server.listen();
  const browser = await openBrowser();
  try {
    const empty = await browser.newPage();
    const page = await browser.newPage();
    await page.goto(server.invite());
    await page.waitForSelector('.brick');
    const rounds: { readonly krg: number; readonly empty: number }[] = [];
    for (const endMs = performance.now() + budgetMs; rounds.length < MIN_ROUNDS || performance.now() < endMs;)
      rounds.push({ krg: await measureFrameRate(page), empty: await measureFrameRate(empty) });
    const ratios = spreadOf(rounds.map((round) => round.krg / round.empty));
    const rows = [
      ['krgview', formatSpread(spreadOf(rounds.map(({ krg }) => krg)))],
      ['an empty page', formatSpread(spreadOf(rounds.map((round) => round.empty)))],
    ];
    publish('view', `${runConditions}\n\n${formatTable(['page', 'frames per second'], rows)}`, [
      { ...viewTargetRow, value: ratios },
    ]);
  } finally {
    await browser.close();
    server.close();
    agent.close();
  }
}

/**
 * Returns the page's frames per second. Brings the page to the front first, because a background page renders
 * no frames.
 */
async function measureFrameRate(page: Page): Promise<number> {
  await page.bringToFront();
  return page.evaluate(
    (spanMs) =>
      new Promise<number>((resolve) => {
        const startMs = performance.now();
        let frames = 0;
        const next = (nowMs: number): void => {
          frames += 1;
          if (nowMs - startMs < spanMs) requestAnimationFrame(next);
          else resolve((1000 * frames) / (nowMs - startMs));
        };
        requestAnimationFrame(next);
      }),
    ROUND_MS,
  );
}

declare function requestAnimationFrame(callback: (nowMs: number) => void): number;
