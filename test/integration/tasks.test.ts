// Tests tasks (JavaScript programs that declare their state and migrate without CRIU) in real runner
// processes, without an agent: migration, resumption, exit statuses and error reports.
import { on, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { text } from 'node:stream/consumers';
import { join } from 'node:path';
import { bundleTask, type Bundle } from '../../task/bundle';
import type { FromRunner } from '../../task/messages';
import type { TaskRunner as Runner } from '../../task/runner';

const { TaskRunner } = jest.requireActual<{ TaskRunner: typeof Runner }>('../../dist/task/runner.js');
const fixturePath = (name: string): string => join(__dirname, '../fixtures/tasks', name);
const key = Buffer.alloc(32, 7);

interface RunningTask {
  readonly runner: Runner;
  readonly stdout: Promise<string>;
  readonly stderr: Promise<string>;
  readonly exit: Promise<readonly [number | null, NodeJS.Signals | null]>;
}

function startTask(bundle: Bundle, args: readonly string[], sealed?: Buffer, generation = 0): RunningTask {
  const runner = new TaskRunner({ stdio: ['ignore', 'pipe', 'pipe'] });
  const { stdout, stderr } = runner.process;
  if (stdout === null || stderr === null) throw new Error('the runner has no streams');
  const exit = once(runner, 'exit') as Promise<[number | null, NodeJS.Signals | null]>;
  runner.start({ ...bundle, args, key, generation, ...(sealed === undefined ? {} : { sealed }) });
  return { runner, stdout: text(stdout), stderr: text(stderr), exit };
}

const nextEvent = async <Type extends keyof FromRunner>(
  runner: Runner,
  type: Type,
): Promise<FromRunner[Type]> => (await once(runner, type))[0] as FromRunner[Type];

/** Requests a checkpoint for a migration, and resolves with the checkpoint at which the task pauses. */
async function pauseAtCheckpoint({ runner }: RunningTask): Promise<FromRunner['checkpoint']> {
  runner.requestCheckpoint('move');
  // on() also keeps an event that is emitted in the same tick as the previous event.
  for await (const [checkpoint] of on(runner, 'checkpoint') as AsyncIterable<[FromRunner['checkpoint']]>)
    if (checkpoint.isStopped) return checkpoint;
  throw new Error('the task did not pause');
}

test('computes the correct sum across ten migrations, and emits each byte of output once', async () => {
  const bundle = await bundleTask(fixturePath('count.ts'));
  let output = '';
  let running = startTask(bundle, ['30000000']);
  for (let hop = 1; hop <= 10; hop++) {
    const { sealed, outputBytes } = await pauseAtCheckpoint(running);
    running.runner.leave();
    const said = await running.stdout;
    expect(said).toHaveLength(outputBytes);
    expect(await running.exit).toEqual([0, null]);
    output += said;
    running = startTask(bundle, [], sealed, hop);
  }
  expect(await running.exit).toEqual([0, null]);
  output += await running.stdout;
  expect(output).toBe(
    [...Array.from({ length: 30 }, (_, million) => `at ${million * 1_000_000}`), '449999985000000', ''].join(
      '\n',
    ),
  );
});

test('sends only the changes to a state that was pre-copied', async () => {
  const bundle = await bundleTask(fixturePath('heavy.ts'));
  const directory = mkdtempSync(join(tmpdir(), 'krg-heavy-'));
  const end = join(directory, 'end');
  const first = startTask(bundle, [end]);
  await nextEvent(first.runner, 'checkpoint');
  first.runner.requestCheckpoint('soon');
  const { sealed: precopied } = await nextEvent(first.runner, 'checkpoint');
  const second = new TaskRunner({ stdio: ['ignore', 'pipe', 'inherit'] });
  second.load({ ...bundle, args: [], key, generation: 1 });
  await nextEvent(second, 'ready');
  second.precopy(precopied);
  await nextEvent(second, 'ready');
  const { sealed: change } = await pauseAtCheckpoint(first);
  expect(change.length).toBeLessThan(precopied.length / 10);
  writeFileSync(end, '');
  second.begin(change);
  expect(await text(second.process.stdout!)).toBe('whole\n');
  first.runner.leave();
  expect(await first.exit).toEqual([0, null]);
  rmSync(directory, { recursive: true });
});

describe('task behaviors', () => {
  let bundle: Bundle;
  beforeAll(async () => {
    bundle = await bundleTask(fixturePath('behaviors.ts'));
  });

  test('resumes the task in place after a canceled migration', async () => {
    const running = startTask(bundle, ['asking']);
    await pauseAtCheckpoint(running);
    running.runner.resume();
    const { sealed } = await pauseAtCheckpoint(running);
    expect(sealed.length).toBeGreaterThan(0);
    running.runner.leave();
    expect(await running.exit).toEqual([0, null]);
  });

  test.each([
    ['asking', 'SIGINT'],
    ['waiting', 'SIGTERM'],
  ] as const)('ends the "%s" task with the signal that the task receives', async (behavior, signal) => {
    const running = startTask(bundle, [behavior]);
    const failed = nextEvent(running.runner, 'failed');
    await nextEvent(running.runner, behavior === 'waiting' ? 'log' : 'checkpoint');
    process.kill(running.runner.pid ?? 0, signal);
    expect(await failed).toMatchObject({
      signal,
      message: expect.stringMatching(/aborted/) as string,
    });
    expect(await running.exit).toEqual([null, signal]);
    expect(await running.stderr).toBe(behavior === 'waiting' ? "waits { for: 'ever' }\n" : '');
  });

  test("ends a task on SIGUSR1, and does not open Node.js's debugger", async () => {
    const running = startTask(bundle, ['waiting']);
    await nextEvent(running.runner, 'log');
    running.runner.abort('SIGUSR1', 10);
    expect(await running.exit).toEqual([null, 'SIGUSR1']);
    expect(await running.stderr).not.toContain('Debugger');
  });

  test('reports a task that never calls checkpoint() as late, and can abort that task', async () => {
    const running = startTask(bundle, ['deaf']);
    await nextEvent(running.runner, 'began');
    const { ms } = await nextEvent(running.runner, 'late');
    expect(ms).toBeGreaterThanOrEqual(1000);
    running.runner.abort('SIGTERM', 10);
    expect(await running.exit).toEqual([null, 'SIGTERM']);
  });

  test.each([
    [
      'lossy',
      1,
      /^StateError: state\.queue\[1\]\.parser is an instance of Parser: give it a toState\/fromState pair\n[^]*behaviors\.ts:20:/,
    ],
    ['stuck', 1, /run\(\) awaits a promise that can never settle/],
    ['leaving', 3, /^$/],
  ] as const)(
    'ends the "%s" task with status %i and the expected error output',
    async (behavior, status, said) => {
      const running = startTask(bundle, [behavior]);
      expect(await running.exit).toEqual([status, null]);
      expect(await running.stderr).toMatch(said);
    },
  );

  test('reports progress, and prints the result as one line of JSON', async () => {
    const running = startTask(bundle, ['half']);
    expect(await nextEvent(running.runner, 'progress')).toEqual({ fraction: 0.5 });
    running.runner.requestCheckpoint('periodic'); // lets the task end
    expect(await running.stdout).toBe('{"big":18446744073709551616,"seen":["a"]}\n');
  });

  test("refuses to start from a modified checkpoint or from another program's checkpoint", async () => {
    const first = startTask(bundle, ['asking']);
    const { sealed } = await pauseAtCheckpoint(first);
    first.runner.leave();
    const forged = Buffer.from(sealed);
    forged[sealed.length - 1] = (forged[sealed.length - 1] ?? 0) ^ 1;
    const other = await bundleTask(fixturePath('count.ts'));
    for (const [program, state, reason] of [
      [bundle, forged, 'corrupt'],
      [other, sealed, 'a different program'],
    ] as const) {
      const running = startTask(program, [], state);
      expect(await nextEvent(running.runner, 'failed')).toMatchObject({
        began: false,
        message: expect.stringContaining(reason) as string,
      });
      expect([await running.exit, await running.stderr]).toEqual([[1, null], '']);
    }
  });
});
