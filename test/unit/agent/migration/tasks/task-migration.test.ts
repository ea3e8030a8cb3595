// Tests the migration of a task when a periodic usage report or checkpoint coincides with the migration.
import { HomeTask } from '../../../../../agent/migration/tasks/home-task';
import { openTaskLink } from '../../../../../agent/migration/tasks/task-link';
import type { TaskMessage } from '../../../../../agent/migration/tasks/task-messages';
import { computeDelta } from '../../../../../task/delta';

type Replies = (command: TaskMessage) => TaskMessage[] | undefined;

const STATE = Buffer.from('state');

jest.mock('../../../../../agent/migration/tasks/task-link');

function usualReplies({ kind }: TaskMessage): TaskMessage[] {
  if (kind === 'prepare' || kind === 'ahead') return [{ kind: 'ready' }];
  if (kind === 'due') return [{ kind: 'checkpoint', data: STATE, stop: true }];
  return kind === 'begin' ? [{ kind: 'began' }] : [];
}

// Starts a task on node 1. `replies` overrides the usual replies, by node ID.
async function startTask(replies: Record<number, Replies>, state?: Buffer): Promise<HomeTask> {
  jest.mocked(openTaskLink).mockImplementation((_peers, _host, node, { receive }) => {
    let isOpen = true;
    return {
      send: (command) => {
        for (const reply of replies[node]?.(command) ?? usualReplies(command))
          setImmediate(() => isOpen && receive(reply));
      },
      bufferedBytes: () => 0,
      close: () => void (isOpen = false),
    };
  });
  const peers = { self: { id: 1 }, members: [], name: String };
  const task = new HomeTask(
    { peers } as never,
    {
      start: { checkpointMs: 0 } as never,
      bundle: Buffer.alloc(0),
      send: () => true,
      persistsState: false,
      freeBytes: () => 1e9,
    },
    state,
  );
  expect(await task.start(1)).toBeUndefined();
  return task;
}

test.each([
  ['began', 5020],
  ['refused', 5000],
] as const)('keeps the CPU time if the target reports usage before the reply "%s"', async (answer, cpuMs) => {
  const task = await startTask({
    1: (command) =>
      command.kind === 'due' ? [{ kind: 'figures', cpuMs: 5000 }, ...usualReplies(command)] : undefined,
    2: ({ kind }) => (kind === 'begin' ? [{ kind: 'figures', cpuMs: 20 }, { kind: answer }] : undefined),
  });
  await task.migrate(2);
  expect(task.cpuMs).toBe(cpuMs);
  task.close();
});

test('applies the final delta to a pre-copy checkpoint that still waits for its output', async () => {
  const [periodic, base] = [Buffer.alloc(5e6, 1), Buffer.alloc(5e6, 2)];
  const final = Buffer.from(base).fill(3, 0, 4096);
  const delta = computeDelta(base, final) ?? Buffer.alloc(0);
  const source: Partial<Record<TaskMessage['kind'], TaskMessage[]>> = {
    // The periodic checkpoint was already on its way, and so is the checkpoint that the home node pre-copies.
    soon: [
      { kind: 'checkpoint', data: periodic },
      { kind: 'checkpoint', data: base, outputBytes: 1 },
    ],
    due: [
      { kind: 'checkpoint', data: delta, outputBytes: 1, stop: true },
      { kind: 'output', data: Buffer.from('x') },
    ],
  };
  let received: Buffer | undefined;
  const task = await startTask(
    { 1: ({ kind }) => source[kind], 2: ({ data }) => void (received = data) },
    periodic,
  );
  expect(await task.migrate(2)).toMatchObject({ ok: true });
  expect(received?.equals(final)).toBe(true);
  task.close();
});

test.each<[string, TaskMessage[], TaskMessage['kind'], number]>([
  ['requests for the code', [{ kind: 'code' }], 'code', 1],
  [
    'invalid states',
    [
      { kind: 'checkpoint', data: STATE },
      { kind: 'checkpoint', data: Buffer.from('krgdiff\n0000') },
    ],
    'prepare',
    2,
  ],
])('reacts only once to a flood of %s', async (_title, messages, reaction, count) => {
  const commands: string[] = [];
  const flood = Array.from({ length: 50 }, () => messages).flat();
  const task = await startTask({
    1: ({ kind }) => (commands.push(kind), kind === 'hold' ? flood : undefined),
  });
  task.onDrain(); // sends `hold`
  await new Promise(setImmediate);
  task.close();
  expect(commands.filter((kind) => kind === reaction)).toHaveLength(count);
});
