// Takes screenshots of krgview (krg's web UI) with simulated clusters. Run through
// `scripts/screenshots FOLDER [NAME...]`.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { ViewServer } from '../../web/server/view-server';
import { openBrowser } from './browser';
import { FakeCluster, type FakeClusterOptions } from './fake-cluster';

interface Screenshot {
  readonly cluster: FakeClusterOptions;
  readonly size: keyof typeof SIZES;
  readonly theme: 'dark' | 'light';
  readonly interact?: (page: Page) => Promise<void>;
}

const SIZES = { phone: [400, 800], laptop: [1280, 800], wall: [2560, 1440] } as const;
const PAGE = join(__dirname, '../../web/page');
const SETTLE_MS = 1_200;

const few = { nodes: 3 };
const many = { nodes: 20 };
const quiet = { busy: 0 };

async function openProcess(page: Page): Promise<void> {
  await page.locator('.brick').nth(2).click();
  await page.waitForTimeout(500);
}

async function openNode(page: Page): Promise<void> {
  await page.locator('.plate').first().click();
}

async function openMenu(page: Page): Promise<void> {
  await openProcess(page);
  await page.keyboard.press('m');
}

async function drag(page: Page, target = 1): Promise<void> {
  const from = await page.locator('.brick').first().boundingBox();
  const to = await page.locator('.plate').nth(target).boundingBox();
  if (from === null || to === null) throw new Error('the page has no process to drag or no target node');
  await page.mouse.move(from.x + 8, from.y + from.height / 2);
  await page.mouse.down();
  await page.mouse.move(from.x + 30, from.y, { steps: 3 });
  await page.mouse.move(to.x + 50, to.y - 40, { steps: 5 });
  await page.waitForTimeout(300);
}

async function seek(page: Page): Promise<void> {
  const chart = await page.locator('.u-over').boundingBox();
  if (chart === null) throw new Error('the page has no history chart');
  await page.mouse.click(chart.x + chart.width * 0.62, chart.y + chart.height / 2);
}

const SCREENSHOTS: Readonly<Record<string, Screenshot>> = {
  '3-laptop-dark': { cluster: few, size: 'laptop', theme: 'dark' },
  '3-laptop-light': { cluster: few, size: 'laptop', theme: 'light' },
  '3-phone-light': { cluster: few, size: 'phone', theme: 'light' },
  '3-wall-dark': { cluster: few, size: 'wall', theme: 'dark' },
  '20-laptop-light': { cluster: many, size: 'laptop', theme: 'light' },
  '20-phone-dark': { cluster: many, size: 'phone', theme: 'dark' },
  '20-wall-light': { cluster: many, size: 'wall', theme: 'light' },
  '60-laptop-light': { cluster: { nodes: 60 }, size: 'laptop', theme: 'light' },
  'process-laptop-light': { cluster: many, size: 'laptop', theme: 'light', interact: openProcess },
  'process-phone-light': { cluster: few, size: 'phone', theme: 'light', interact: openProcess },
  'node-laptop-dark': { cluster: few, size: 'laptop', theme: 'dark', interact: openNode },
  'menu-laptop-dark': {
    cluster: { ...many, hasFaults: true },
    size: 'laptop',
    theme: 'dark',
    interact: openMenu,
  },
  'drag-laptop-dark': {
    cluster: { ...many, hasFaults: true },
    size: 'laptop',
    theme: 'dark',
    interact: (page) => drag(page),
  },
  'refused-laptop-light': {
    cluster: { nodes: 6, hasFaults: true },
    size: 'laptop',
    theme: 'light',
    interact: (page) => drag(page, 2),
  },
  'past-laptop-dark': { cluster: few, size: 'laptop', theme: 'dark', interact: seek },
  'alone-laptop-light': { cluster: { nodes: 1, ...quiet }, size: 'laptop', theme: 'light' },
  'idle-laptop-dark': { cluster: { ...few, ...quiet }, size: 'laptop', theme: 'dark' },
};

async function capture(
  browser: Browser,
  folder: string,
  name: string,
  screenshot: Screenshot,
): Promise<void> {
  const { cluster, size, theme: colorScheme, interact } = screenshot;
  const agent = new FakeCluster(cluster);
  const server = new ViewServer(agent, {
    files: PAGE,
    proc: '/nonexistent',
    uids: [process.getuid?.() ?? 0],
  });
  await server.listen();
  const [width, height] = SIZES[size];
  const isPhone = size === 'phone';
  const context = await browser.newContext({
    ...{ colorScheme, viewport: { width, height }, hasTouch: isPhone, isMobile: isPhone },
  });
  try {
    const page = await context.newPage();
    const logError = (text: string): void => void process.stderr.write(`${name}: ${text}\n`);
    page.on('console', (line) => (line.type() === 'error' ? logError(line.text()) : undefined));
    page.on('pageerror', (error) => logError(error.stack ?? error.message));
    await page.goto(server.invite());
    await page.waitForSelector('.machine');
    await page.waitForTimeout(SETTLE_MS);
    await interact?.(page);
    await page.waitForTimeout(300);
    await page.screenshot({ path: join(folder, `${name}.png`) });
  } finally {
    await context.close();
    server.close();
    agent.close();
  }
}

async function main([folder = 'pictures', ...filters]: readonly string[]): Promise<void> {
  mkdirSync(folder, { recursive: true });
  const browser = await openBrowser();
  try {
    for (const [name, screenshot] of Object.entries(SCREENSHOTS))
      if (filters.length === 0 || filters.some((filter) => name.includes(filter)))
        await capture(browser, folder, name, screenshot);
  } finally {
    await browser.close();
  }
}

void main(process.argv.slice(2));
