// Tests backpressure between a task (a JavaScript program that migrates without CRIU) and the krgrun process
// that receives the task's output on the home node.
import { once } from 'node:events';
import { HomeTask } from '../../../../../agent/migration/tasks/home-task';
import type { MessageHandler, TaskMessage } from '../../../../../agent/migration/tasks/task-messages';

test('pauses a task that writes to stderr while krgrun is slow, and does not queue progress reports', async () => {
  const commands: TaskMessage[] = [];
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
  const send = jest.fn(() => false);
  const freeBytes = (): number => 1e9;
  const task = new HomeTask({ peers, localHost } as never, {
    start: { checkpointMs: 0 } as never,
    bundle: Buffer.alloc(0),
    send,
    state: undefined,
    persistsState: false,
    freeBytes,
  });
  expect(await task.start(1)).toBeUndefined();
  sendFromTask({ kind: 'ready' }); // a task can repeat this endlessly, so krgrun must not get it
  sendFromTask({ kind: 'log', data: Buffer.from('a') });
  sendFromTask({ kind: 'progress', value: 0.5 });
  while (commands.at(-1)?.kind !== 'hold') await new Promise((resolve) => setImmediate(resolve));
  expect(commands.at(-1)).toEqual({ kind: 'hold', stop: true });
  expect(task.progress).toBe(0.5);
  expect(send).toHaveBeenCalledTimes(1);
  task.onDrain();
  while (commands.at(-1)?.stop !== false) await new Promise((resolve) => setImmediate(resolve));
  task.close();
});

test('ends a task whose node ignores the pause, once the unread output exceeds the memory quota', async () => {
  let sendFromTask: MessageHandler = () => undefined;
  const receive = ({ kind }: TaskMessage): void => {
    if (kind === 'prepare') sendFromTask({ kind: 'ready' });
    if (kind === 'begin') sendFromTask({ kind: 'began' });
  };
  const localHost = {
    accept: (send: MessageHandler) => ((sendFromTask = send), { receive, close: () => undefined }),
  };
  const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
  const sent: TaskMessage[] = [];
  const task: HomeTask = new HomeTask({ peers, localHost } as never, {
    start: { checkpointMs: 0 } as never,
    bundle: Buffer.alloc(0),
    send: (message) => sent.push(message) < 0,
    state: undefined,
    persistsState: false,
    freeBytes: () => (10 << 20) - task.bufferedBytes,
  });
  expect(await task.start(1)).toBeUndefined();
  const flood = async (count: number): Promise<void> => {
    for (let index = 0; index < count; index++) sendFromTask({ kind: 'log', data: Buffer.alloc(1 << 20) });
    await new Promise((resolve) => setImmediate(resolve));
  };
  await flood(8);
  task.onDrain(); // krgrun has read everything
  await flood(100);
  expect(sent.map(({ kind }) => kind)).toEqual([...new Array<string>(18).fill('log'), 'failed']);
  task.close();
});

test("queues only the status and a short error of a node's final message", async () => {
  let sendFromTask: MessageHandler = () => undefined;
  const receive = ({ kind }: TaskMessage): void => {
    if (kind === 'prepare') sendFromTask({ kind: 'ready' });
    if (kind === 'begin') sendFromTask({ kind: 'began' });
  };
  const localHost = {
    accept: (send: MessageHandler) => ((sendFromTask = send), { receive, close: () => undefined }),
  };
  const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
  const send = jest.fn();
  const launch = { start: { checkpointMs: 0 }, bundle: Buffer.alloc(0), send, freeBytes: () => 1e9 };
  const task = new HomeTask({ peers, localHost } as never, launch as never);
  expect(await task.start(1)).toBeUndefined();
  const [data, text] = [Buffer.alloc(1 << 20), 'x'.repeat(1 << 20)];
  sendFromTask({ kind: 'failed', value: 3, text, data, start: { args: [text] } as never });
  expect(await once(task, 'ended')).toEqual([3 << 8]);
  expect(send.mock.calls).toEqual([[{ kind: 'failed', value: 3, signal: '', text: 'x'.repeat(1000) }]]);
});
