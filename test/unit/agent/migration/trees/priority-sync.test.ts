// Tests that a change to the priority of a deputy (the stand-in for a migrated process on its home node)
// reaches the remote node, even if the change precedes the first poll. A real process acts as the deputy.
import { spawn, type ChildProcess } from 'node:child_process';
import { getPriority, setPriority } from 'node:os';
import type { RootAgentContext } from '../../../../../agent/root-context';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { PrioritySync } from '../../../../../agent/migration/trees/priority-sync';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';

const [REMOTE_NODE, NEXT_NODE] = [2, 3];

let deputy: ChildProcess;
beforeEach(() => void (deputy = spawn('sleep', ['60'])));
afterEach(() => void deputy.kill());

// Renices the deputy of a new tree. `sent` receives the node, the PID and the priority of each request.
function reniceDeputy(onRequest: () => void = () => undefined) {
  const pid = deputy.pid ?? 0;
  const sent: unknown[] = [];
  const peers = {
    self: { id: 1 },
    call: (node: number, _name: 'Renice', request: { pid: number; priority: number }) => {
      sent.push([node, request.pid, request.priority]);
      onRequest();
      return Promise.resolve({ ok: true, value: { refusal: null } });
    },
  };
  const tree = new RemoteTree(
    { pid, pids: [pid], node: REMOTE_NODE, generation: 1 } as unknown as HomeRecord,
    {} as never,
    {} as never,
    peers as never,
    { remote_timeout_s: 60 },
    {} as never,
  );
  const lock = { migrating: false };
  const priorities = new PrioritySync({
    remoteTrees: { all: () => [tree], locate: () => ({ ...tree.record, ...lock }) },
    peers,
  } as unknown as RootAgentContext);
  const finishMigration = (): void => {
    tree.record = { ...tree.record, node: NEXT_NODE, generation: 2 };
    lock.migrating = false;
  };
  setPriority(pid, 7);
  return { pid, sent, priorities, lock, finishMigration };
}

test('sends a priority that was set before the first poll exactly once', async () => {
  const { pid, sent, priorities } = reniceDeputy();
  await priorities.poll();
  await priorities.poll();
  expect(sent).toEqual([[REMOTE_NODE, pid, 7]]);
});

test.each(['before', 'after'])(
  'sends a priority to the target too if the source replies %s the commit of a migration',
  async (order) => {
    const { pid, sent, priorities, lock, finishMigration } = reniceDeputy(() => {
      if (order === 'after') finishMigration();
    });
    lock.migrating = true;
    await priorities.poll();
    finishMigration();
    await priorities.poll();
    await priorities.poll();
    expect(sent).toEqual([
      [REMOTE_NODE, pid, 7],
      [NEXT_NODE, pid, 7],
    ]);
  },
);

test('sends a return to the earlier priority after a request with an unknown effect', async () => {
  const earlier = getPriority();
  const { pid, sent, priorities, lock } = reniceDeputy();
  lock.migrating = true;
  await priorities.poll();
  jest
    .spyOn(jest.requireActual<typeof import('node:os')>('node:os'), 'getPriority')
    .mockReturnValueOnce(earlier);
  await priorities.poll();
  expect(sent.at(-1)).toEqual([REMOTE_NODE, pid, earlier]);
});
