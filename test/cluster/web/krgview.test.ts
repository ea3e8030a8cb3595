// Tests krgview, the web interface, in a real browser against a cluster of virtual nodes.
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import type { Browser, Locator, Page } from 'playwright-core';
import type { Lab } from '../../helpers/lab';
import { eventually, pidOf, scratchDirectory, locateProcess } from '../../helpers/migration';
import { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { redirectPage } from '../../../web/browser';
import { skipReason, openBrowser } from '../../view/browser';

// Any user can choose a process name, so the test program's name is HTML that the page must escape.
const NAME = '<img src=x>';
const PROGRAM = `echo -n '${NAME}' > /proc/$$/comm; while :; do :; done`;
const AXE = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8');

if (skipReason !== undefined) console.warn(`krg-skip-ok: ${skipReason}`);
const withBrowser = skipReason === undefined ? describe : describe['skip'];

withBrowser('krgview', () => {
  const scratch = scratchDirectory();
  let lab: Lab;
  let krgview: TestProcess;
  let browser: Browser;
  let page: Page;
  let pid: number;

  beforeAll(async () => {
    lab = await sharedLab();
    lab.spawn('n1', ['krgrun', '--home', 'sh', '-c', PROGRAM]);
    const KRG_SOCKET = `/proc/${lab.initPid('n1')}/root/run/krg/krgd.sock`;
    const command = join(__dirname, '../../../bin/krgview');
    krgview = new TestProcess(command, ['--no-browser'], { env: { ...process.env, KRG_SOCKET } });
    browser = await openBrowser();
    page = await browser.newPage({ viewport: { width: 1280, height: 800 }, reducedMotion: 'reduce' });
    pid = await pidOf(lab, NAME);
    // Open the page through a redirect file, as krgview does when it launches a browser.
    const file = join(scratch.path, 'krg.html');
    writeFileSync(file, redirectPage(await eventually(addressOf, (address) => address !== '')));
    await page.goto(`file://${file}`);
    await page.waitForURL(/^http:/);
  });

  afterAll(async () => {
    await browser?.close();
    krgview?.kill('SIGINT');
    await krgview?.result();
    scratch.remove();
    await lab.stop();
  });

  const addressOf = (): Promise<string> => Promise.resolve(/http:\S+/.exec(krgview.stdout)?.[0] ?? '');
  const brick = (): Locator => page.locator(`.brick[data-pid="${pid}"]`);
  const machine = (name: string): Locator => page.getByRole('group', { name: new RegExp(`^${name},`) });

  /**
   * Drags the program's brick to a node. A press can miss, because the brick moves whenever the page shows a
   * migration, or the brick of one of the tests' own commands.
   */
  async function drag(target: string): Promise<void> {
    await eventually(
      () => tryDrag(target),
      (isHeld) => isHeld,
    );
  }

  async function tryDrag(target: string): Promise<boolean> {
    await brick().hover();
    await page.mouse.down();
    const to = await machine(target).boundingBox();
    if (to === null) throw new Error(`there is no ${target}`);
    await page.mouse.move(to.x + to.width / 2, to.y + to.height / 2, { steps: 4 });
    if ((await page.locator('.ghost b', { hasText: NAME }).count()) === 1) return true;
    await page.keyboard.press('Escape');
    await page.mouse.up();
    return false;
  }

  /** Repeats an arrow key, because the bricks of the tests' own commands can lie in between. */
  async function pressUntilFocused(key: string, selector: string): Promise<void> {
    await eventually(
      () => page.keyboard.press(key).then(() => page.locator(`${selector}:focus`).count()),
      (count) => count === 1,
    );
  }

  /**
   * Waits until axe-core finds no serious accessibility violations in the CSS selector `scope`. Polls,
   * because the page is dimmed while the agent is slow to reply, which lowers the contrast.
   */
  async function expectAccessible(scope: string): Promise<void> {
    await eventually(
      () => findViolations(scope),
      (found) => found.length === 0,
    );
  }

  async function findViolations(scope: string): Promise<readonly string[]> {
    const found = await page.evaluate(async (selector) => {
      const { axe } = globalThis as unknown as { axe: { run: (scope: string) => Promise<Report> } };
      return (await axe.run(selector)).violations;
    }, scope);
    return found
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`);
  }

  test('migrates a real program by drag and drop, and undoes the migration', async () => {
    await drag('n2');
    await page.locator('.ghost', { hasText: 'to n2' }).waitFor();
    await page.mouse.up();
    await page.locator('.notes', { hasText: `${NAME} migrated to n2` }).waitFor();
    await eventually(
      () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'node', '-p', String(pid)]),
      ({ stdout }) => stdout.trim() === 'n2', // a busy n2 may not reply immediately
    );
    await page.getByRole('button', { name: 'Undo' }).click();
    await eventually(
      () => locateProcess(lab, pid),
      (node) => node === 'n1',
    );
  });

  test('shows why a node would refuse the program before the drop', async () => {
    await lab.output('n1', ['krgadm', 'node', 'block', 'n3']);
    try {
      await drag('n3');
      await eventually(
        () => page.locator('.ghost.no').allTextContents(),
        ([text = '']) => text.includes('n3 is blocked'),
        30_000,
      );
      await page.keyboard.press('Escape');
      await page.mouse.up();
      expect(await locateProcess(lab, pid)).toBe('n1');
    } finally {
      await lab.output('n1', ['krgadm', 'node', 'noblock', 'n3']);
    }
  });

  test('moves the focus to the node when the focused program becomes idle', async () => {
    await brick().focus();
    await lab.output('n1', ['kill', '-STOP', String(pid)]);
    try {
      await brick().waitFor({ state: 'detached' });
      expect(await page.locator('.plate:focus').count()).toBe(1);
    } finally {
      await lab.output('n1', ['kill', '-CONT', String(pid)]);
    }
  });

  test('migrates a program from the keyboard and has no serious accessibility violations', async () => {
    const hint = page.locator(`#${await brick().getAttribute('aria-describedby')}`);
    expect(await hint.innerText()).toMatch(/^Drag a process onto another node .* press M\.$/);
    await brick().focus();
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Standard output' }).waitFor();
    await page.evaluate(AXE);
    await expectAccessible('body');
    await pressUntilFocused('ArrowDown', '.plate');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Drain', exact: true }).waitFor(); // the panel of the node below the program
    await pressUntilFocused('ArrowUp', '.brick');
    await brick().focus();
    await page.keyboard.press('m');
    await page.getByRole('option', { name: 'n2' }).waitFor();
    await expectAccessible('.menu'); // only the menu, because the page behind it is darkened
    await page.keyboard.type('n2');
    await page.keyboard.press('Enter');
    await eventually(
      () => locateProcess(lab, pid),
      (node) => node === 'n2',
    );
  });

  test('shows a banner while the agent is unresponsive, and recovers after the agent restarts', async () => {
    const agent = await lab.output('n1', ['pgrep', '-o', '-f', '^krgd --config']);
    const banner = page.getByText('The agent is not responding.');
    await lab.output('n1', ['kill', '-STOP', agent]);
    await banner.waitFor();
    await lab.output('n1', ['kill', '-9', agent]); // the page must recover with a newly started agent
    await banner.waitFor({ state: 'detached' });
    await brick().waitFor();
  });

  test('tells a tab without an access key how to get one, and works with a new address', async () => {
    await page.evaluate('sessionStorage.clear()');
    await page.reload();
    await page.getByRole('heading', { name: 'Open the URL that krgview prints' }).waitFor();
    krgview.stdin.write('\n');
    const [, fresh = ''] = await eventually(
      () => Promise.resolve(krgview.stdout.match(/http:\S+/g) ?? []),
      (addresses) => addresses.length === 2,
    );
    await page.goto(fresh);
    await brick().waitFor();
  });

  test('ignores data from another server that takes over the port after krgview exits', async () => {
    const port = Number(new URL(page.url()).port);
    krgview.kill('SIGINT');
    expect((await krgview.result()).code).toBe(0);
    await page.locator('.banner', { hasText: 'krgview is not responding.' }).waitFor();
    const other = createServer((_request, response) => response.end('{"isSnapshot":true,"nodes":[]}\n'));
    other.listen(port, '127.0.0.1');
    await page.locator('.banner', { hasText: 'krgview has exited.' }).waitFor();
    other.close();
    await brick().waitFor();
  });
});

interface Report {
  readonly violations: readonly {
    readonly id: string;
    readonly impact: string;
    readonly nodes: readonly { readonly html: string }[];
  }[];
}
