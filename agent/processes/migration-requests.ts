// Whoever wants a process moved, a person or the scheduler, asks here. Its home does it: that knows where the
// process is, and whether it is a unit of its own.
import {
  homeNode,
  homeOf,
  ok,
  parseAlias,
  type Actor__Output,
  type DestinationsReply,
  type DestinationsRequest__Output,
  type MigrateReply,
  type MigrateRequest__Output,
  type Refusal,
  type Result,
} from '../../proto';
import { failure, formatRefusal, refusal, refuse, refused, withContext } from '../../proto/errors';
import { refusalIn, toMessage } from '../cluster/peer-client';
import { SharedAnswers } from '../daemon/shared-answers';
import type { Coordinator } from '../migration/home/coordinator';
import { destinationsOf } from '../migration/home/destinations';
import { SYSTEM_ACTOR, whyMayNotSignal, type Judged } from '../native/may-signal';
import type { Agent } from '../tasks/agent';
import type { Machine } from '../units/machine';
import type { ClusterRequests } from './cluster-requests';

const LIMIT_MS = 600_000;
const LOOK_LIMIT_MS = 11_000; // the home waits for the unit's node, and then for all others
const MOST_REASON = 100;

type MoveOptions = Partial<Pick<MigrateRequest__Output, 'mode' | 'waitMemory' | 'nodeFiles' | 'nodeNetwork'>>;

export class MigrationRequests {
  private readonly looks = new SharedAnswers<DestinationsReply>();

  constructor(
    private readonly agent: Agent,
    private readonly coordinator: Pick<Coordinator, 'migrate' | 'resolve'>,
    private readonly processes: Pick<ClusterRequests, 'ownProcesses' | 'clusterProcesses'>,
  ) {}

  /** Moves a process or task of any home. */
  async migrate(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { peers } = this.agent;
    try {
      const home = this.homeAsked(request.pid);
      if (!home.ok) return { refusal: toMessage(home.error) };
      if (home.value === peers.self.id) return await this.migrateOwn(request);
      const answer = await peers.ask(home.value, 'Migrate', request, LIMIT_MS);
      return answer.ok ? { ...answer.value } : { refusal: toMessage(answer.error) };
    } catch (error) {
      return { refusal: toMessage(failure(`moving ${request.pid} failed`, error)) };
    }
  }

  /** Moves a process of krg's own accord, come what may; resolves with why it was not moved. */
  async migrateAsSystem(
    pid: number,
    target: string,
    reason: string,
    options: MoveOptions = {},
  ): Promise<Refusal | undefined> {
    return this.migrateAs(SYSTEM_ACTOR, pid, target, reason, options);
  }

  /** The same in somebody's name: only what he could signal. */
  async migrateAs(
    actor: Actor__Output,
    pid: number,
    target: string,
    reason: string,
    { mode = '', waitMemory = false, nodeFiles = false, nodeNetwork = false }: MoveOptions = {},
  ): Promise<Refusal | undefined> {
    const asked = { pid, target, reason, mode, waitMemory, nodeFiles, nodeNetwork, actor };
    return refusalIn(
      await this.migrate({ ...asked, automatic: false, limitRunnable: 0, waitsForFiles: false }),
    );
  }

  private homeAsked(pid: number): Result<number> {
    const { self, nodes, members } = this.agent.peers;
    if (this.isTask(pid)) return ok(self.id);
    const ofUser = members.find(({ id, owner }) => owner !== undefined && id === homeOf(pid));
    if (ofUser !== undefined) return ok(ofUser.id); // which knows its tasks, and all of them may move
    const home = homeNode(pid);
    if (home === undefined || parseAlias(pid) !== undefined)
      return refused(withContext(`${pid} cannot migrate`, refusal('started-before-krg', { pid })));
    return nodes.some(({ id }) => id === home) ? ok(home) : refuse('home-not-in-cluster', { pid, home });
  }

  private async migrateOwn(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { pid } = request;
    const why = await this.whyNotAsked(request);
    if (why !== undefined) return { refusal: toMessage(why) };
    const asked = { ...request, reason: reasonOf(request) };
    if (this.isTask(pid)) return this.migrateTask(asked);
    const moved = await this.coordinator.migrate(asked);
    return moved.ok ? { ...moved.value } : { refusal: toMessage(moved.error) };
  }

  /** Where a process or task of any home could go, were this actor to move it. */
  destinations(request: DestinationsRequest__Output): Promise<DestinationsReply> {
    return this.looks.ask(JSON.stringify(request), () => this.findDestinations(request));
  }

  private async findDestinations(request: DestinationsRequest__Output): Promise<DestinationsReply> {
    const { peers } = this.agent;
    const { pid } = request;
    const home = this.homeAsked(pid);
    if (!home.ok) return { cantmove: formatRefusal(home.error) };
    if (home.value !== peers.self.id) {
      const answer = await peers.ask(home.value, 'Destinations', request, LOOK_LIMIT_MS);
      return answer.ok ? answer.value : { cantmove: formatRefusal(answer.error) };
    }
    const why = await this.whyNotAsked(request);
    if (why !== undefined) return { cantmove: formatRefusal(why) };
    if (!this.isTask(pid)) return destinationsOf(this.agent, pid);
    const others = peers.members.filter(({ id }) => id !== this.agent.tasks.nodeOf(pid));
    return { nodes: others.map(({ id }) => ({ node: id })) }; // each judges a task when it comes
  }

  private isTask(pid: number): boolean {
    return this.agent.tasks.hostPid(pid) !== undefined;
  }

  // Why this is nobody's to move by itself, or not this actor's.
  private async whyNotAsked({
    pid,
    actor,
  }: Pick<MigrateRequest__Output, 'pid' | 'actor'>): Promise<Refusal | undefined> {
    const root = this.isTask(pid) ? pid : await this.unitRootOf(pid);
    return root === pid
      ? whyMayNotSignal(this.agent, actor, membersHere(this.agent, pid))
      : refusal('part-of-tree', { pid, root });
  }

  // Other nodes are asked only about what was born in a body here and went away with that.
  private async unitRootOf(pid: number): Promise<number> {
    const { awayUnits, table } = this.agent;
    const away = awayUnits.all().find(({ record }) => record.pid === pid || record.members.includes(pid));
    if (away !== undefined) return away.record.pid;
    table.refreshRan();
    const here = table.byPid(pid);
    if (here?.place === 'native') return pid;
    const request = { pids: [pid], withReasons: false, withRelatives: false, node: 0 };
    const found =
      here === undefined
        ? (await this.processes.clusterProcesses(request)).processes
        : await this.processes.ownProcesses(request);
    const root = found?.[0]?.unitRoot ?? 0;
    return root === 0 ? pid : root;
  }

  private async migrateTask(request: MigrateRequest__Output): Promise<MigrateReply> {
    const isNamed = request.target !== 'home' && request.target !== 'balance';
    const target = isNamed
      ? this.agent.peers.findMember(request.target)
      : await this.coordinator.resolve(request);
    return target.ok
      ? this.agent.tasks.move(request.pid, target.value, request.reason, request.limitRunnable)
      : { refusal: toMessage(target.error) };
  }
}

// Every node's log shows it: what a user says there is short, and does not look like somebody else's word.
function reasonOf({ actor, reason }: MigrateRequest__Output): string {
  const uid = actor?.uid ?? 0;
  return uid === 0 ? reason : `user ${uid} says: ${reason.slice(0, MOST_REASON)}`;
}

/** The members of a unit whose home is here, or the deputies that stand for them. */
export function membersHere(
  { awayUnits, table }: Pick<Machine, 'awayUnits' | 'table'>,
  pid: number,
): Judged[] {
  const away = awayUnits.get(pid);
  if (away !== undefined)
    return away.record.members.map((member) => ({ pid: member, hostPid: away.hostPid(member) }));
  table.refreshRan();
  const root = table.byPid(pid);
  return root === undefined
    ? []
    : table.unitOf(root).map((member) => ({ pid: member.pid, hostPid: member.hostPid }));
}
