// Tests backpressure between a task (a JavaScript program that migrates without CRIU) and the krgrun process
// that receives the task's output on the home node, and the memory that the task holds there.
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { HomeTask } from '../../../../../agent/migration/tasks/home-task';
import type { MessageHandler, TaskMessage } from '../../../../../agent/migration/tasks/task-messages';
import { computeDelta } from '../../../../../task/delta';

const MIB = 1 << 20;

interface StartedTask {
  readonly task: HomeTask;
  /** The messages that the task's node has received. */
  readonly commands: TaskMessage[];
  /** The messages for a krgrun that never reads. */
  readonly sent: TaskMessage[];
  /** Sends messages from the task's node, and waits until the home node has handled them. */
  readonly report: (...messages: TaskMessage[]) => Promise<void>;
}

async function startTask(quotaBytes = Infinity): Promise<StartedTask> {
  const commands: TaskMessage[] = [];
  const sent: TaskMessage[] = [];
  let sendFromTask: MessageHandler = () => undefined;
  const receive = (command: TaskMessage): void => {
    commands.push(command);
    if (command.kind === 'prepare') sendFromTask({ kind: 'ready' });
    if (command.kind === 'begin') sendFromTask({ kind: 'began' });
  };
  const localHost = {
    accept: (send: MessageHandler) => ((sendFromTask = send), { receive, close: () => undefined }),
  };
  const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
  const task: HomeTask = new HomeTask({ peers, localHost } as never, {
    start: { checkpointMs: 0 } as never,
    bundle: Buffer.alloc(0),
    send: (message) => sent.push(message) < 0,
    state: undefined,
    persistsState: true,
    freeBytes: () => quotaBytes - task.bufferedBytes,
  });
  expect(await task.start(1)).toBeUndefined();
  const report = async (...messages: TaskMessage[]): Promise<void> => {
    for (const message of messages) sendFromTask(message);
    await nextTurn();
  };
  return { task, commands, sent, report };
}

test('pauses a task that writes to stderr while krgrun is slow, and does not queue progress reports', async () => {
  const { task, commands, sent, report } = await startTask();
  await report(
    { kind: 'ready' }, // a task can repeat this endlessly, so krgrun must not get it
    { kind: 'log', data: Buffer.from('a') },
    { kind: 'progress', value: 0.5 },
  );
  while (commands.at(-1)?.kind !== 'hold') await nextTurn();
  expect(commands.at(-1)).toEqual({ kind: 'hold', stop: true });
  expect(task.progress).toBe(0.5);
  expect(sent).toHaveLength(1);
  task.onDrain();
  while (commands.at(-1)?.stop !== false) await nextTurn();
  task.close();
});

test('ends a task whose node ignores the pause, once the unread output exceeds the memory quota', async () => {
  const { task, sent, report } = await startTask(10 * MIB);
  const flood = (count: number): Promise<void> =>
    report(...Array<TaskMessage>(count).fill({ kind: 'log', data: Buffer.alloc(MIB) }));
  await flood(8);
  task.onDrain(); // krgrun has read everything
  await flood(100);
  expect(sent.map(({ kind }) => kind)).toEqual([...new Array<string>(18).fill('log'), 'failed']);
});

test('counts a checkpoint once until krgrun has read it, even after a later checkpoint or the end', async () => {
  const { task, report } = await startTask();
  await report({ kind: 'checkpoint', data: Buffer.alloc(MIB) });
  expect(task.bufferedBytes).toBe(MIB);
  await report({ kind: 'checkpoint', data: Buffer.alloc(1) });
  expect(task.bufferedBytes).toBe(MIB + 1);
  task.close();
  expect(task.bufferedBytes).toBe(MIB);
  task.onDrain();
  expect(task.bufferedBytes).toBe(0);
});

test('ends a task whose delta would grow the state beyond the memory quota', async () => {
  const { task, sent, report } = await startTask(1.5 * MIB);
  const state = Buffer.alloc(MIB);
  await report({ kind: 'checkpoint', data: state });
  task.onDrain();
  await report({ kind: 'checkpoint', data: computeDelta(state, Buffer.alloc(2 * MIB)) ?? state });
  expect(sent.map(({ kind }) => kind)).toEqual(['checkpoint', 'failed']);
  expect(task.bufferedBytes).toBe(0);
});

test("queues only the status and a short error of a node's final message", async () => {
  const { task, sent, report } = await startTask();
  const [data, text] = [Buffer.alloc(MIB), 'x'.repeat(MIB)];
  const ended = once(task, 'ended');
  await report({ kind: 'failed', value: 3, text, data, start: { args: [text] } as never });
  expect(await ended).toEqual([3 << 8]);
  expect(sent).toEqual([{ kind: 'failed', value: 3, signal: '', text: 'x'.repeat(1000) }]);
});
