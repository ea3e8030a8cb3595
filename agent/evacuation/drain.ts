// Empties this node: moves everything that can leave to other nodes, several units at once, while it takes
// nobody in. Who goes where is decided in scheduler/rules/drain.ts.
import { availableParallelism } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, homeOf, type ExpelEvent } from '../../proto';
import { jointSets, mayRunOn, setsText, type NodeSets } from '../../proto/node-sets';
import { formatRefusal } from '../../proto/errors';
import { DEFAULT_POLICY } from '../../scheduler/config/config';
import {
  beginMoves,
  moveEnded,
  movesAtOnce,
  NOTHING_DRAINED,
  stopped,
  underWay,
  withUnits,
  type DrainMove,
  type DrainState,
} from '../../scheduler/rules/drain';
import { unitsToDrain, type Resident } from '../../scheduler/rules/drain-units';
import type { Agent } from '../tasks/agent';
import type { Balancer } from '../balancing/balancer';
import type { CapabilityStore } from '../units/capability-store';
import { withoutHosts } from '../cluster/hosts';
import type { PostcopyServer } from '../migration/outgoing/postcopy-server';
import type { HostedFacts } from '../tasks/hosted-task';
import { headsUnit } from '../units/nested-units';
import { hasHome, type NodeProcess } from '../linux/process-table';
import type { MigrationRequests } from '../processes/migration-requests';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import type { IncomingMigrations } from '../migration/incoming/incoming-migrations';

const ROUNDS = 20; // each looks who is left: children of what stayed, and who was born or came meanwhile
const ARRIVAL_MS = 250; // who was promised a place before is awaited, looking this often

type Report = (event: ExpelEvent) => void;

/** What is known of the node, and how its processes are moved. */
export interface ExpulsionParts {
  readonly agent: Agent;
  readonly balancer: Balancer;
  readonly capabilities: CapabilityStore;
  readonly unitInspector: UnitInspector;
  readonly incomingMigrations: IncomingMigrations;
  readonly migrations: MigrationRequests;
  readonly postcopyServer: PostcopyServer;
}

export class Drain {
  private state: DrainState = NOTHING_DRAINED;
  private found = 0;

  /** `who`: guests alone, also the node's own that may move by themselves, or all its own that can move. */
  constructor(
    private readonly parts: ExpulsionParts,
    private readonly who: 'guests' | 'movable' | 'all',
    private readonly report: Report,
    private readonly stop: AbortSignal,
  ) {}

  /** Resolves when nothing more can be moved, or after `stop` when what was under way has ended. */
  async run(): Promise<void> {
    const { incomingMigrations } = this.parts;
    for (let round = 0; round < ROUNDS && !this.stop.aborted; round++) {
      const units = unitsToDrain(this.residents(), new Set(this.state.stuck.keys()));
      if (units.length > 0) await this.moveAll(units);
      else if (incomingMigrations.isExpecting) await pause(ARRIVAL_MS);
      else break;
    }
    await this.memoryLeft();
    await this.reportStuck();
  }

  // What has moved may still need memory that is here: whoever asked may mean to turn the node off.
  private async memoryLeft(): Promise<void> {
    while (this.parts.postcopyServer.isServing && !this.stop.aborted) await pause(ARRIVAL_MS);
  }

  private moveAll(units: readonly Resident[]): Promise<void> {
    this.found += units.length;
    this.report({ units: this.found });
    this.state = withUnits(this.state, units);
    return new Promise((resolve) => {
      const goOn = (): void => {
        this.begin(goOn);
        if (underWay(this.state) === 0 && this.state.waiting.length === 0) resolve();
      };
      this.stop.addEventListener(
        'abort',
        () => {
          this.state = stopped(this.state);
          goOn();
        },
        { once: true },
      );
      goOn();
    });
  }

  private begin(goOn: () => void): void {
    const next = beginMoves(
      this.state,
      this.parts.balancer.view,
      movesAtOnce(availableParallelism()),
      performance.now(),
      DEFAULT_POLICY,
      Math.random,
    );
    this.state = next.state;
    for (const move of next.moves) void this.move(move).then(goOn);
  }

  private async move(move: DrainMove): Promise<void> {
    const { agent, migrations } = this.parts;
    const { pid, name } = move.unit;
    const reason = `${agent.peers.self.name} is emptied`;
    const rejection = await migrations.migrateAsSystem(pid, String(move.node), reason);
    const refusal = rejection && formatRefusal(rejection);
    this.state = moveEnded(this.state, move, refusal, performance.now(), DEFAULT_POLICY);
    if (refusal === undefined) this.report({ pid, comm: name, target: agent.peers.name(move.node) });
  }

  // Only now: a unit that one node refused may have gone to another, or have ended.
  private async reportStuck(): Promise<void> {
    const { agent, unitInspector } = this.parts;
    agent.table.refreshRan();
    for (const [pid, sentence] of this.state.stuck) {
      const task = agent.taskHost.running().find(({ start }) => start.pid === pid);
      const process = agent.table.byPid(pid);
      if (task !== undefined) this.report({ pid, comm: task.start.file, reason: sentence, movable: true });
      if (task !== undefined || process === undefined) continue;
      const { reason } = await unitInspector.facts(process);
      const obstacle = (reason && formatRefusal(reason)) ?? this.barReason(process);
      this.report({
        pid,
        comm: process.stat.comm,
        reason: obstacle ?? `${sentence}${this.only(process)}`,
        movable: obstacle === undefined,
      });
    }
  }

  // One that may run on no other node of the cluster is as good as immovable; that one it may run on is down
  // now will pass.
  private barReason(process: NodeProcess): string | undefined {
    const { peers } = this.parts.agent;
    const sets = this.nodesOf(process);
    if (peers.others.some(({ id }) => mayRunOn(sets, id))) return undefined;
    return `it may run on no other node: its user ${setsText(sets, (id) => peers.name(id)) ?? ''}`;
  }

  // Which nodes were not even asked.
  private only(process: NodeProcess): string {
    const words = setsText(this.nodesOf(process), (id) => this.parts.agent.peers.name(id));
    return words === undefined ? '' : ` (its user ${words})`;
  }

  private nodesOf(process: NodeProcess): NodeSets {
    const { peers, table } = this.parts.agent;
    const unit = table.unitOf(process);
    return withoutHosts(jointSets(unit.map((member) => this.parts.capabilities.nodeSets(member))), peers, {
      pid: process.pid,
      isRoots: unit.some(({ uid }) => uid === 0),
    });
  }

  private residents(): Resident[] {
    const { table, taskHost } = this.parts.agent;
    table.refreshRan();
    // What it got is little where many want the same CPU.
    const wants = new Map(this.parts.balancer.computing().map((one) => [one.pid, one.wants]));
    const processes = table
      .all()
      .filter((process) => this.isResident(process))
      .map((process) => this.resident(process, wants.get(process.pid) ?? 0));
    return [...processes, ...taskHost.running().map((task) => this.taskResident(task))];
  }

  private taskResident({ start: { pid, file, uid }, used }: HostedFacts): Resident {
    const { peers } = this.parts.agent;
    const { self } = peers;
    const home = homeOf(pid) ?? self.id;
    const isGuest = home !== self.id;
    return {
      pid,
      name: file,
      home,
      isGuest,
      parent: undefined,
      headsUnit: true,
      leaves: isGuest || this.who !== 'guests',
      nodes: withoutHosts({}, peers, { pid, isRoots: uid === 0 }),
      load: used.cpus,
      rssBytes: used.rssBytes,
    };
  }

  private isResident({ place, hostPid, pid }: NodeProcess): boolean {
    // a krgrun, whose task leaves without it
    if (this.parts.agent.tasks.nodeOf(pid) !== undefined) return false;
    return (
      (place === 'native' || (place === 'guest' && !this.parts.incomingMigrations.hides(pid))) &&
      hostPid !== process.pid
    );
  }

  private resident(process: NodeProcess, wants: number): Resident {
    const { agent, capabilities, balancer } = this.parts;
    const { pid, place, stat } = process;
    const parent = agent.table.byHostPid(process.parentHostPid);
    const home = homeNode(pid) ?? agent.peers.self.id;
    const isRoot = place === 'guest' && agent.bodies.get(pid) !== undefined;
    const isGuest = isRoot && home !== agent.peers.self.id;
    return {
      pid,
      name: stat.comm,
      home,
      isGuest,
      parent: parent !== undefined && this.isResident(parent) ? parent.pid : undefined,
      headsUnit: headsUnit(agent, process),
      leaves:
        isGuest ||
        (this.who !== 'guests' &&
          hasHome(process) &&
          (this.who === 'all' || capabilities.mayMigrate(process))),
      nodes: this.nodesOf(process),
      load: Math.max(wants, balancer.loadOf(pid)),
      rssBytes: agent.table.unitOf(process).reduce((sum, member) => sum + member.stat.rssBytes, 0),
    };
  }
}
