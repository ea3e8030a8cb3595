// Tests backpressure between a task (a JavaScript program that migrates without CRIU) and the krgrun process
// that receives the task's output on the home node, and the memory that the task holds there.
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { HomeTask } from '../../../../../agent/migration/tasks/home-task';
import {
  ChunkWriter,
  type MessageHandler,
  type TaskMessage,
} from '../../../../../agent/migration/tasks/task-messages';
import type * as Links from '../../../../../agent/migration/tasks/task-link';
import { computeDelta } from '../../../../../task/delta';

let mockLoseTarget: () => void;
let mockTargetCommand: TaskMessage['kind'] | undefined;

// Node 2 gets ready, and then never confirms a pre-copy.
jest.mock('../../../../../agent/migration/tasks/task-link', () => {
  const { openTaskLink } = jest.requireActual<typeof Links>('../../../../../agent/migration/tasks/task-link');
  const open: typeof openTaskLink = (peers, localHost, node, listener) =>
    node === 1
      ? openTaskLink(peers, localHost, node, listener)
      : {
          send: ({ kind }) => {
            mockLoseTarget = () => listener.onLost('the node has failed');
            if (kind === 'prepare') listener.receive({ kind: 'ready' });
            mockTargetCommand = kind;
          },
          bufferedBytes: () => 0,
          close: () => undefined,
        };
  return { openTaskLink: open };
});

const MIB = 1 << 20;

interface StartedTask {
  readonly task: HomeTask;
  /** The messages that the task's node has received. */
  readonly commands: TaskMessage[];
  /** The messages for a krgrun that reads only on request. */
  readonly sent: TaskMessage[];
  /** Sends messages from the task's node, and waits until the home node has handled them. */
  readonly report: (...messages: TaskMessage[]) => Promise<void>;
  /** Lets krgrun read the queued messages. */
  readonly readAll: () => void;
}

async function startTask(quotaBytes = Infinity, checkpointMs = 0): Promise<StartedTask> {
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
  const unread: (() => void)[] = [];
  const writer = new ChunkWriter({
    writable: true,
    write: (_, onSent = () => undefined) => unread.push(onSent) < 0,
  });
  const readAll = (): void => {
    for (const onSent of unread.splice(0)) onSent();
    task.onDrain();
  };
  const peers = { self: { id: 1 }, members: [], name: () => 'n1' };
  const task: HomeTask = new HomeTask({ peers, localHost } as never, {
    start: { checkpointMs } as never,
    bundle: Buffer.alloc(0),
    send: (message) => (sent.push(message), writer.send(message)),
    persistsState: true,
    freeBytes: () => quotaBytes - task.bufferedBytes - writer.unsentBytes(task.buffers),
  });
  expect(await task.start(1)).toBeUndefined();
  const report = async (...messages: TaskMessage[]): Promise<void> => {
    for (const message of messages) sendFromTask(message);
    await nextTurn();
  };
  return { task, commands, sent, report, readAll };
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
  const { sent, report, readAll } = await startTask(10 * MIB);
  const flood = (count: number): Promise<void> =>
    report(...Array.from({ length: count }, () => ({ kind: 'log', data: Buffer.alloc(MIB) }) as const));
  await flood(8);
  readAll();
  await flood(100);
  expect(sent.map(({ kind }) => kind)).toEqual([...new Array<string>(18).fill('log'), 'failed']);
});

test('counts a pre-copied state once, also after a later checkpoint has replaced it', async () => {
  const { task, commands, report } = await startTask();
  const awaitCommand = async (kind: TaskMessage['kind']): Promise<void> => {
    while (commands.at(-1)?.kind !== kind) await nextTurn();
  };
  const checkpoint = (bytes: number): TaskMessage => ({ kind: 'checkpoint', data: Buffer.alloc(bytes) });
  await report(checkpoint(8 * MIB));
  const migration = task.migrate(2);
  await awaitCommand('soon');
  await report(checkpoint(8 * MIB));
  await nextTurn();
  expect(task.bufferedBytes >> 20).toBe(8);
  await report(checkpoint(MIB));
  expect(task.bufferedBytes >> 20).toBe(9);
  task.close();
  await migration;
});

test('ends a migration at once if the target is lost before the pre-copy', async () => {
  const { task, commands, report } = await startTask();
  await report({ kind: 'checkpoint', data: Buffer.alloc(8 * MIB) });
  const migration = task.migrate(2);
  while (commands.at(-1)?.kind !== 'soon') await nextTurn();
  mockLoseTarget();
  expect(await migration).toMatchObject({ ok: false, error: { code: 'task-lost' } });
  task.close();
});

test("resumes the output after a failed migration, if krgrun has caught up during the target's start", async () => {
  const { task, commands, report, readAll } = await startTask();
  await report({ kind: 'log', data: Buffer.from('a') });
  const migration = task.migrate(2);
  while (commands.at(-1)?.kind !== 'due') await nextTurn();
  await report({ kind: 'checkpoint', data: Buffer.alloc(1), stop: true });
  while (mockTargetCommand !== 'begin') await nextTurn();
  readAll();
  mockLoseTarget();
  await migration;
  await nextTurn();
  expect(commands.findLast(({ kind }) => kind === 'hold')).toEqual({ kind: 'hold', stop: false });
  task.close();
});

test("counts a lost generation's output while the successor starts", async () => {
  const { task, commands, report } = await startTask(Infinity, 1e6);
  const chargedAtStart = jest.spyOn(commands, 'push').mockImplementation(() => task.bufferedBytes);
  const invalidDelta = computeDelta(Buffer.alloc(MIB), Buffer.alloc(MIB)) ?? Buffer.alloc(0);
  await report({ kind: 'output', data: Buffer.alloc(MIB) }, { kind: 'checkpoint', data: invalidDelta });
  while (chargedAtStart.mock.lastCall?.[0]?.kind !== 'begin') await nextTurn();
  expect(chargedAtStart.mock.results.at(-1)?.value).toBe(MIB);
  task.close();
});

test('ends a task whose delta would grow the state beyond the memory quota', async () => {
  const { sent, report, readAll } = await startTask(1.5 * MIB);
  const state = Buffer.alloc(MIB);
  await report({ kind: 'checkpoint', data: state });
  readAll();
  await report({ kind: 'checkpoint', data: computeDelta(state, Buffer.alloc(2 * MIB)) ?? state });
  expect(sent.map(({ kind }) => kind)).toEqual(['checkpoint', 'failed']);
});

test("queues only the status and a short error of a node's final message", async () => {
  const { task, sent, report } = await startTask();
  const [data, text] = [Buffer.alloc(MIB), 'x'.repeat(MIB)];
  const ended = once(task, 'ended');
  await report({ kind: 'failed', value: 3, text, data, start: { args: [text] } as never });
  expect(await ended).toEqual([3 << 8]);
  expect(sent).toEqual([{ kind: 'failed', value: 3, signal: '', text: 'x'.repeat(1000) }]);
});
