// Tests the migration of a task when a periodic usage report or checkpoint coincides with the migration.
import { HomeTask } from '../../../../../agent/migration/tasks/home-task';
import { openTaskLink } from '../../../../../agent/migration/tasks/task-link';
import type { TaskMessage } from '../../../../../agent/migration/tasks/task-messages';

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
  jest.mocked(openTaskLink).mockImplementation((_peers, _host, node, { receive }) => ({
    send: (command) => {
      for (const reply of replies[node]?.(command) ?? usualReplies(command))
        setImmediate(() => receive(reply));
    },
    bufferedBytes: 0,
    close: () => undefined,
  }));
  const peers = { self: { id: 1 }, members: [], name: String };
  const task = new HomeTask({ peers } as never, {
    start: { checkpointMs: 0 } as never,
    bundle: Buffer.alloc(0),
    send: () => true,
    state,
    persistsState: false,
    freeBytes: () => 1e9,
  });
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
