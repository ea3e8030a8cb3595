// A simulated node for the tests of drains: guests of one home node, which is also the only target. The tests
// use Jest's fake timers, so that no result depends on the speed of the machine.
import type { DrainDeps } from '../../../../../agent/scheduling/drain/drain';
import { localRange, type DrainEvent, type Refusal } from '../../../../../proto';
import { anEntry } from '../../../scheduler/fixtures';

const HOME = { id: 1, name: 'n1' };
const SELF = { id: 2, name: 'n2' };
/** The first PID whose home is the other node. */
export const GUEST = localRange(HOME.id).low;

export class FakeNode {
  readonly guests = new Map<number, { readonly rssBytes: number }>();
  readonly events: DrainEvent[] = [];
  arriving: number[] = [];
  isHomeAlive = true;
  /** Decides the result of each migration. */
  migrate: (pid: number) => Promise<Refusal | undefined> = () => Promise.resolve(undefined);

  addGuest(pid: number): void {
    this.guests.set(pid, { rssBytes: 1 << 20 });
  }

  readonly report = (event: DrainEvent): void => {
    if (event.pid !== undefined) this.events.push(event);
  };

  private processOf(pid: number): object | undefined {
    const guest = this.guests.get(pid);
    return guest && { pid, outerPid: -pid, kind: 'guest', stat: { comm: 'awk', ...guest } };
  }

  private schedulerState(): object {
    return {
      loadTable: new Map([[HOME.id, anEntry(HOME.id, { sampledAtMs: performance.now() })]]),
      members: new Map([[HOME.id, this.isHomeAlive ? 'alive' : 'suspect']]),
      assumedLoads: new Map(),
      nodeBackoffs: new Map(),
    };
  }

  get deps(): DrainDeps {
    const agent = {
      peers: { self: SELF, nodes: [HOME, SELF], otherNodes: [HOME], name: (id: number) => `n${id}` },
      table: {
        refreshChanged: () => undefined,
        all: () => [...this.guests.keys()].map((pid) => this.processOf(pid)),
        byPid: (pid: number) => this.processOf(pid),
        byOuterPid: () => undefined,
        treeOf: (process: object) => [process],
      },
      guests: { get: (pid: number) => (this.guests.has(pid) ? { record: {} } : undefined) },
      tasks: { nodeOf: () => undefined },
      taskHost: { runningTasks: () => [], incomingTasks: () => [], isRunning: () => false },
    };
    const migrateAsSystem = async (pid: number): Promise<Refusal | undefined> => {
      const refusal = await this.migrate(pid);
      if (refusal === undefined) this.guests.delete(pid);
      return refusal;
    };
    return {
      agent,
      balancer: withGetter({ activeProcesses: () => [], loadOf: () => 0 }, 'schedulerState', () =>
        this.schedulerState(),
      ),
      capabilities: { nodeSets: () => ({}) },
      treeInspector: { facts: () => Promise.resolve({}) },
      incomingMigrations: withGetter(
        { hidesProcess: () => false, commOf: () => 'awk' },
        'incomingPids',
        () => this.arriving,
      ),
      migrations: { migrateAsSystem },
      postcopyServer: { isServing: false },
    } as unknown as DrainDeps;
  }
}

function withGetter(object: object, name: string, get: () => unknown): object {
  return Object.defineProperty(object, name, { get });
}
