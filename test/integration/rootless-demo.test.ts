// Tests what a new user without privileges or a compiler gets: setup, the commands in bin/, and both demos
// with real rootless agents. The tests run for any user.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Checkout, CHECKOUT_UID } from '../helpers/checkout';
import type { TestProcess } from '../helpers/running';

const MISSING = `root privileges (running as uid ${CHECKOUT_UID})`;
const WAIT_MS = 120_000;
jest.setTimeout(300_000);

let checkout: Checkout;
const started: TestProcess[] = [];
beforeAll(() => {
  checkout = new Checkout('built');
});
afterEach(() => started.splice(0).forEach((each) => each.kill('SIGKILL')));
afterAll(() => checkout.remove());

function start(...command: string[]): TestProcess {
  const child = checkout.spawn(command);
  started.push(child);
  return child;
}

// Returns the temporary files, and the processes that have inherited the copy's TMPDIR.
function leftovers(): string[] {
  const isOurs = (pid: string): boolean => {
    try {
      return readFileSync(`/proc/${pid}/environ`, 'latin1').includes(`TMPDIR=${checkout.temporary}\0`);
    } catch {
      return false; // not a process, or the process has exited
    }
  };
  return [...readdirSync(checkout.temporary), ...readdirSync('/proc').filter(isOurs)];
}

async function expectNoLeftovers(): Promise<void> {
  const end = performance.now() + WAIT_MS;
  while (leftovers().length > 0 && performance.now() < end) await sleep(50);
  expect(leftovers()).toEqual([]);
}

test('every command in an unbuilt checkout says what to run', async () => {
  const unbuilt = new Checkout('unbuilt');
  try {
    for (const name of readdirSync(join(unbuilt.path, 'bin')))
      expect(await unbuilt.spawn([`bin/${name}`]).result()).toMatchObject({
        code: 1,
        stderr: `${name}: krg is not built yet. Run "npm run setup" in ${unbuilt.path}.\n`,
      });
  } finally {
    unbuilt.remove();
  }
});

test('setup succeeds in a checkout that another user has built, and names what is missing', async () => {
  const { code, stdout, stderr } = await start('scripts/setup').result();
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  expect(stdout.split('\n').filter((line) => !line.includes(' ok: '))).toEqual([
    expect.stringContaining(MISSING),
    '',
  ]);
  expect(await start('scripts/prerequisites').result()).toMatchObject({ code: 1, stdout: `${MISSING}\n` });
});

test.each([['krgtop'], ['krgrun', 'true']])('%s names what the native build lacks', async (name, ...args) => {
  const { code, stderr } = await start(`bin/${name}`, ...args).result();
  expect(code).toBe(1);
  expect(stderr.split('\n')).toEqual([expect.stringContaining(MISSING), '']);
});

test.each(['krgtop', 'krgrun'])('%s --help works without the native build', async (name) => {
  const { code, stdout } = await start(`bin/${name}`, '--help').result();
  expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining(`Usage: ${name}`) as string });
});

test('the demo balances six tasks over rootless agents, and every result is correct', async () => {
  const demo = start('node', 'dist/lab/demo/main.js', '--seconds', '1');
  const { code, stdout, stderr } = await demo.result(280_000);
  if (code !== 0) throw new Error(`the demo exited with ${code}:\n${stdout}${stderr}`);
  expect(stderr).toBe('');
  expect(stdout.split('\n')[0]).toBe(
    `Missing: ${MISSING}. Using 3 rootless agents and JavaScript tasks instead.`,
  );
  expect(stdout.match(/^ {2}\d+ +n\d( > n\d)* +\d+ +0 +done \d+ \(correct\)$/gm)).toHaveLength(6);
  expect(stdout).toMatch(/^ {2}\d+ +n1 > n[23].* [1-9]\d* +0 +done/m);
  expect(stdout).not.toMatch(/^balancing off .*\| n[23] [\d.]+: \d/m);
  await expectNoLeftovers();
});

test('two demos coexist, serve the commands, and leave nothing behind after SIGINT and SIGKILL', async () => {
  const demo = start('node', 'dist/lab/demo/main.js', '--seconds', '60');
  const view = start('bin/krgview', '--demo', '--no-browser');
  const [, KRG_SOCKET] = await view.waitForOutput(/KRG_SOCKET=(\S+) \S+bin\/mosmon$/m, WAIT_MS);
  const run = async (...command: string[]): Promise<string> => {
    const { code, stdout, stderr } = await checkout.spawn(command, { KRG_SOCKET }).result(WAIT_MS);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    return stdout;
  };
  const [url = ''] = await view.waitForOutput(/^http:\S+/m, WAIT_MS);
  expect(view.stdout).toContain(MISSING);
  expect(url).toMatch(/^http:\/\/\w+\.localhost:\d+\//);

  // A task has a resident set once the agent has measured the task's process.
  let measured: RegExpExecArray | null = null;
  while (measured === null)
    measured = /^ *(\d+) +n1 +[1-9]\d{4,}$/m.exec(await run('bin/krgps', '-e', '-o', 'pid,node,rss'));
  const pid = measured[1] ?? '';
  expect(await run('bin/migrate', '-v', pid, 'n3')).toMatch(/^\d+ runs on n3, frozen for (?!0\.0 )/);
  expect(await run('bin/migrate', '-v', pid, 'n3')).toBe(`${pid} already runs on n3; nothing was migrated\n`);

  await demo.waitForOutput(/balancing off \d.* n1 \d.\d: \d+/, WAIT_MS);
  demo.kill('SIGINT');
  view.kill('SIGKILL');
  expect(await demo.result(WAIT_MS)).toMatchObject({ code: 130, stderr: 'demo: interrupted by SIGINT\n' });
  await expectNoLeftovers();
});
