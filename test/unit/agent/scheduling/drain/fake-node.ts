// A simulated node for the tests of drains: guests of one home node, which is also the only target. The tests
// use Jest's fake timers, so that no result depends on the speed of the machine.
import type { DepartureDeps } from '../../../../../agent/scheduling/drain/departure';
import type { ProcStat } from '../../../../../agent/platform/linux/proc/proc';
import { maskOf } from '../../../../../proto/capabilities';
import {
  localRange,
  type CheckpointReply,
  type DrainEvent,
  type Job,
  type Refusal,
} from '../../../../../proto';
import { anEntry } from '../../../scheduler/fixtures';

const HOME = { id: 1, name: 'n1' };
const SELF = { id: 2, name: 'n2' };
/** The first PID whose home is the other node. */
export const GUEST = localRange(HOME.id).low;
const REGISTERED_GUEST = { record: { pid: GUEST, cpuMsBefore: 0 } };

interface FakeGuest {
  readonly rssBytes: number;
  readonly cpuTicks: number;
  readonly isJob: boolean;
}

export class FakeNode {
  readonly guests = new Map<number, FakeGuest>();
  readonly events: DrainEvent[] = [];
  arriving: number[] = [];
  isHomeAlive = true;
  /** Decides the result of each migration. */
  migrate: (pid: number) => Promise<Refusal | undefined> = () => Promise.resolve(undefined);
  inspect: () => Promise<object> = () => Promise.resolve({});

  /** Decides the result of each checkpoint. */
  checkpoint: (pid: number) => Promise<CheckpointReply> = () => Promise.resolve({});
  /** The departed trees whose memory is still on this node. */
  servedPids: number[] = [];
  /** The processes that a guest has forked here, and that have migrated to the other node. */
  remoteOffspring: number[] = [];
  /** The processes that a guest has forked here and left behind, with their fields from /proc/PID/stat. */
  readonly daemons = new Map<number, Pick<ProcStat, 'flags' | 'threads'>>();
  ownJobs: Job[] = [];
  admission = 'open';
  readonly outgoingMigrations = { isNodeDeparting: false };

  addGuest(pid: number, guest: Partial<FakeGuest> = {}): void {
    this.guests.set(pid, { rssBytes: 1 << 20, cpuTicks: 0, isJob: false, ...guest });
  }

  readonly report = (event: DrainEvent): void => {
    if (event.pid !== undefined) this.events.push(event);
  };

  private processOf(pid: number): object | undefined {
    const stat = this.guests.get(pid) ?? this.daemons.get(pid);
    return stat && { pid, outerPid: -pid, kind: 'guest', stat: { comm: 'awk', ...stat } };
  }

  private schedulerState(): object {
    return {
      loadTable: new Map([[HOME.id, anEntry(HOME.id, { sampledAtMs: performance.now() })]]),
      members: new Map([[HOME.id, this.isHomeAlive ? 'alive' : 'suspect']]),
      assumedLoads: new Map(),
      nodeBackoffs: new Map(),
    };
  }

  get deps(): DepartureDeps {
    const agent = {
      peers: { self: SELF, nodes: [HOME, SELF], otherNodes: [HOME], name: (id: number) => `n${id}` },
      table: {
        refreshChanged: () => undefined,
        all: () => [...this.guests.keys(), ...this.daemons.keys()].map((pid) => this.processOf(pid)),
        byPid: (pid: number) => this.processOf(pid),
        byOuterPid: (outerPid: number) =>
          this.remoteOffspring.includes(outerPid) ? { outerPid } : undefined,
        treeOf: (process: object) => [process],
      },
      cgroups: { nameOf: () => '' },
      guests: {
        get: (pid: number) => (this.guests.has(pid) ? REGISTERED_GUEST : undefined),
        ofCgroup: () => REGISTERED_GUEST,
      },
      remoteTrees: {
        all: () =>
          this.remoteOffspring.map((pid) => ({
            record: { pid, comm: 'awk', node: HOME.id },
            outerPid: () => pid,
          })),
      },
      journal: { add: () => undefined },
      bandwidth: { average: 100 << 20, fixedMigrationCostMs: 100 },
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
      balancer: withGetter(
        {
          activeProcesses: () => [],
          loadOf: () => 0,
          acceptsProcesses: () => true,
          setAdmission: (admission: string) => (this.admission = admission),
        },
        'schedulerState',
        () => this.schedulerState(),
      ),
      capabilities: {
        mightUseHomeGpu: () => false,
        nodeSets: () => ({}),
        sets: ({ pid }: { pid: number }) => ({
          effective: this.guests.get(pid)?.isJob ? maskOf(['SURVIVE']) : 0,
        }),
      },
      treeInspector: { facts: () => this.inspect() },
      incomingMigrations: withGetter(
        { hidesProcess: () => false, commOf: () => 'awk' },
        'incomingPids',
        () => this.arriving,
      ),
      migrations: { migrateAsSystem },
      postcopyServer: withGetter(
        { all: () => this.servedPids.map((pid) => ({ pid, comm: 'awk', data: { target: HOME.id } })) },
        'isServing',
        () => this.servedPids.length > 0,
      ),
      outgoingMigrations: this.outgoingMigrations,
      checkpoints: { checkpointAnywhere: ({ pid }: { pid: number }) => this.checkpoint(pid) },
      jobs: { checkpointAll: () => Promise.resolve(), listLocal: () => ({ jobs: this.ownJobs }) },
    } as unknown as DepartureDeps;
  }
}

function withGetter(object: object, name: string, get: () => unknown): object {
  return Object.defineProperty(object, name, { get });
}
