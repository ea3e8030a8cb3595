// Tests the drain of a node that leaves the cluster (`krgadm nodes del`): none of the node's own processes may
// be on another node when the drain reports completion.
import { EventEmitter } from 'node:events';
import { Coordinator } from '../../../../../agent/migration/home/coordinator';
import { HomeTasks } from '../../../../../agent/migration/tasks/home-tasks';
import { DrainService } from '../../../../../agent/scheduling/drain/drain-service';
import { RemoteExec } from '../../../../../agent/scheduling/remote-exec/remote-exec';
import { localRange, ok, type DrainEvent } from '../../../../../proto';
import { FakeNode } from './fake-node';

jest.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
}));

const OWN = localRange(2).low;
const TASK = OWN + 1;
beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

/** A node with one process of its own, and the real entry points for migrations and launches. */
class LeavingNode extends FakeNode {
  /** The ID of the node that runs the process. */
  location = 2;
  /** How long a migration to another node takes. */
  outboundMs = 0;
  isDone = false;
  readonly stream = Object.assign(new EventEmitter(), {
    end: () => undefined,
    write: (event: DrainEvent) => {
      this.isDone ||= event.done === true;
      this.report(event);
    },
  });

  private readonly lockedPids = new Set<number>();
  private readonly remoteTrees = {
    remoteExec: new Map(),
    activeCheckpoints: new Map(),
    all: () =>
      this.location === 2
        ? []
        : [{ record: { pid: OWN, comm: 'sim', node: 1, pids: [OWN] }, outerPid: () => OWN }],
    get: (pid: number) => (this.location === 2 || pid !== OWN ? undefined : this.remoteTrees.all()[0]),
    lock: (pid: number) => !this.lockedPids.has(pid) && Boolean(this.lockedPids.add(pid)),
    unlock: (pid: number) => this.lockedPids.delete(pid),
    listLocked: () => [...this.lockedPids],
  };

  readonly tasks = new HomeTasks(
    { peers: { self: { id: 2, name: 'n2' } } } as never,
    { add: () => undefined } as never,
    jest.fn(),
    {} as never,
    jest.fn(),
  );

  private readonly agent = {
    ...this.deps.agent,
    peers: { ...(this.deps.agent.peers as object), find: (id: string) => ok({ id: Number(id) }) },
    remoteTrees: this.remoteTrees,
    tasks: this.tasks,
  };

  private readonly coordinator = new Coordinator(this.agent as never, {} as never, jest.fn());

  constructor() {
    super();
    this.coordinator['migrateLocked'] = async (_request, { id }) => {
      if (id !== 2) await new Promise((resolve) => setTimeout(resolve, this.outboundMs));
      this.location = id;
      return ok({}) as never;
    };
  }

  async migrateTo(target: string): Promise<unknown> {
    const result = await this.coordinator.migrate({ pid: OWN, target } as never);
    return result.ok ? undefined : result.error;
  }

  launch(): Promise<unknown> {
    const program = { facts: { process: { pid: OWN } }, program: { comm: 'sim' } };
    return new RemoteExec(this.agent as never).launch(program as never, { id: 1 } as never, {} as never);
  }

  /** Launches a task for which the user has named `nodeId`, or the scheduler has chosen `nodeId`. */
  async launchTask(nodeId: number, isNamed = true): Promise<{ node: number; refusalCode?: string }> {
    const moveTo = async (id: number): Promise<undefined> => {
      if (id !== 2) await new Promise((resolve) => setTimeout(resolve, this.outboundMs));
      task.node = id;
    };
    const start = { pid: TASK, file: 'task.js', args: [], node: isNamed ? String(nodeId) : '' };
    const task = Object.assign(new EventEmitter(), {
      node: 2,
      launch: { start, send: (message: object): unknown => Object.assign(task, message) },
      start: moveTo,
      migrate: (id: number) => moveTo(id).then(() => ok({ downtimeMs: 0, totalMs: 0 })),
      close: (): boolean => task.emit('ended'),
    });
    this.tasks['resolvePlacement'] = () =>
      Promise.resolve(ok({ node: { id: nodeId } as never, limitRunnable: 0 }));
    await this.tasks['launch']({} as never, task as never);
    return task;
  }

  async migrateTask(id: number): Promise<unknown> {
    return (await this.tasks.migrate(TASK, { id } as never, '', 0)).refusal;
  }

  startDrain(): void {
    const migrations = {
      migrateAsSystem: (pid: number, target: string) =>
        pid === TASK ? this.migrateTask(2) : this.migrateTo(target),
    };
    new DrainService({ ...this.deps, agent: this.agent, migrations } as never).serve(this.stream as never);
    this.stream.emit('data', { node: '', leavingCluster: true });
  }
}

async function drainDuringMigration(outboundMs: number): Promise<LeavingNode> {
  const node = new LeavingNode();
  node.outboundMs = outboundMs;
  void node.migrateTo('1');
  await jest.advanceTimersByTimeAsync(0);
  node.startDrain();
  await jest.advanceTimersByTimeAsync(100_000);
  return node;
}

test('brings home a process whose first migration commits during the drain', async () => {
  expect(await drainDuringMigration(20_000)).toMatchObject({ isDone: true, location: 2, events: [] });
});

test('reports a process whose migration does not end', async () => {
  expect(await drainDuringMigration(3_600_000)).toMatchObject({
    isDone: true,
    events: [{ pid: OWN, reason: expect.stringContaining('still migrating') as string, migratable: true }],
  });
});

test('refuses migrations and launches to other nodes until the caller ends the drain', async () => {
  const node = new LeavingNode();
  node.startDrain();
  await jest.advanceTimersByTimeAsync(0);
  const attempts = Promise.all([node.migrateTo('1'), node.launch()]);
  await jest.advanceTimersByTimeAsync(1000);
  expect(await attempts).toMatchObject([{ code: 'home-leaving-cluster' }, { code: 'home-leaving-cluster' }]);
  node.stream.emit('end');
  await jest.advanceTimersByTimeAsync(0);
  void node.migrateTo('1');
  await jest.advanceTimersByTimeAsync(1000);
  expect(node.location).toBe(1);
});

test('keeps tasks at home until the caller ends the drain', async () => {
  const node = new LeavingNode();
  const settle = async <T>(result: Promise<T>): Promise<T> => {
    await jest.advanceTimersByTimeAsync(1000);
    return result;
  };
  node.startDrain();
  await jest.advanceTimersByTimeAsync(0);
  expect(await settle(node.launchTask(1))).toMatchObject({ node: 2, refusalCode: 'home-leaving-cluster' });
  await settle(node.launchTask(1, false));
  expect(node.tasks.nodeOf(TASK)).toBe(2);
  expect(await settle(node.migrateTask(1))).toMatchObject({ code: 'home-leaving-cluster' });
  node.stream.emit('end');
  await jest.advanceTimersByTimeAsync(0);
  expect(await settle(node.migrateTask(1))).toBeUndefined();
});

test.each(['launch', 'migration'])('brings home a task whose %s ends during the drain', async (kind) => {
  const node = new LeavingNode();
  node.outboundMs = 20_000;
  void (kind === 'launch' ? node.launchTask(1) : node.launchTask(2).then(() => node.migrateTask(1)));
  await jest.advanceTimersByTimeAsync(0);
  node.startDrain();
  await jest.advanceTimersByTimeAsync(100_000);
  expect([node.isDone, node.tasks.nodeOf(TASK)]).toEqual([true, 2]);
});
