// Answers to tools and peers about the scheduler of a machine: how it is set, and why a process is where it
// is.
import {
  homeNode,
  homeOf,
  isClusterPid,
  parseAlias,
  legacyRefuse,
  type Result,
  type WhyReply,
} from '../../proto';
import { jointSets, setsText } from '../../proto/node-sets';
import { legacyRefusal } from '../../proto/errors';
import { msText } from '../../scheduler/state/quantities';
import type { Agent } from '../tasks/agent';
import type { Balancer } from './balancer';
import type { CapabilityStore } from '../units/capability-store';
import { shownPid } from '../units/process-relations';
import { ThreadResolver } from '../units/thread-resolver';
import { isHidden, type NodeProcess } from '../linux/process-table';
import { toMessage } from '../cluster/peer-client';
import { lackingText, ownFeatures } from '../linux/cpu-features';
import { codeOf, reliedFeatures } from '../migration/outgoing/relied-features';
import { readMaps } from '../preflight/unit-facts';
import { SettingsRequests } from './settings-requests';

const LIMIT_MS = 2000;

export class SchedulerRequests extends SettingsRequests {
  constructor(
    private readonly agent: Agent,
    balancer: Balancer,
    private readonly capabilities: CapabilityStore,
  ) {
    super(agent, balancer);
  }

  /** Why a process is where it is, from the node where it runs. */
  async why(pid: number): Promise<WhyReply> {
    const reply = await this.whyByHome(pid);
    if (reply.refusal?.kind !== 'not-found') return reply;
    const [found] = await new ThreadResolver(this.agent).cluster([pid]);
    if (found?.pid !== pid) return reply;
    return this.whyFrom(found.node, pid);
  }

  // Its home knows where it runs, unless it was born in a guest there and went on with that.
  private async whyByHome(pid: number): Promise<WhyReply> {
    const ofUser = this.agent.peers.members.find(
      ({ id, owner }) => owner !== undefined && id === homeOf(pid),
    );
    // it asks on, for it knows where its tasks are
    if (ofUser !== undefined) return this.whyAt(ofUser.id, pid);
    if (this.agent.awayUnits.withMember(pid)?.whyLost() !== undefined) return this.ownWhy(pid);
    const place = await this.placeOf(pid);
    if (!place.ok) return { refusal: toMessage(place.error) };
    const reply = await this.whyFrom(place.value, pid);
    if (reply.refusal?.kind !== 'unreachable') return reply;
    const told = await this.whyFrom(homeNode(pid) ?? place.value, pid);
    return told.sentences === undefined || told.sentences.length === 0 ? reply : told;
  }

  private whyFrom(node: number, pid: number): Promise<WhyReply> {
    return node === this.agent.peers.self.id ? this.ownWhy(pid) : this.whyAt(node, pid);
  }

  private async whyAt(node: number, pid: number): Promise<WhyReply> {
    const { peers } = this.agent;
    const answer = await peers.ask(node, 'Why', { pid }, LIMIT_MS);
    return answer.ok ? { ...answer.value } : { refusal: toMessage(answer.error) };
  }

  private async placeOf(pid: number): Promise<Result<number>> {
    const { peers } = this.agent;
    const nowhere = (why: string): Result<number> =>
      legacyRefuse('not-found', `there is no process ${pid}: ${why}`);
    const home = parseAlias(pid)?.node ?? homeNode(pid) ?? this.hereBefore(pid);
    if (home === undefined || !peers.nodes.some(({ id }) => id === home))
      return nowhere('its home would be no node of this cluster');
    this.agent.table.refreshRan();
    const taskNode = this.agent.tasks.nodeOf(pid);
    if (taskNode !== undefined) return { ok: true, value: taskNode };
    if (home === peers.self.id && this.find(pid) !== undefined) return { ok: true, value: home };
    if (this.agent.bodies.get(pid) !== undefined) return { ok: true, value: peers.self.id };
    const where = await peers.ask(home, 'Where', { pid }, LIMIT_MS);
    if (!where.ok) return where;
    return { ok: true, value: where.value.node === 0 ? home : where.value.node };
  }

  // A process from before krg under the PID that it has on its node, which is this one if there is such a
  // process here.
  private hereBefore(pid: number): number | undefined {
    this.agent.table.refreshRan();
    return this.find(pid) === undefined && !this.isKrg(pid) ? undefined : this.agent.peers.self.id;
  }

  private isKrg(pid: number): boolean {
    const process = this.agent.table.byHostPid(parseAlias(pid)?.pid ?? pid);
    return process !== undefined && isHidden(process);
  }

  /**
   * The same of a process that runs here, and of a task of this home, wherever it is: agents of users ask its
   * home.
   */
  async ownWhy(pid: number): Promise<WhyReply> {
    const { agent } = this;
    if (agent.taskHost.runs(pid)) return { sentences: [...this.balancer.why(pid), ...this.declined(pid)] };
    const node = agent.tasks.nodeOf(pid);
    if (node !== undefined && node !== agent.peers.self.id) return this.whyAt(node, pid);
    if (agent.taskHost.expects(pid) || node !== undefined)
      return { sentences: [`${pid} is on its way to ${agent.peers.self.name}`] };
    agent.table.refreshRan();
    const process = this.find(pid);
    if (process === undefined) return this.whyNotHere(pid);
    return {
      sentences: [
        ...(this.still(process) ?? [...this.balancer.why(pid), this.rule(process)]),
        ...this.whose(pid),
        ...(await this.wayHome(process)),
        ...this.nodes(process),
        ...this.declined(pid),
      ],
    };
  }

  private whyNotHere(pid: number): WhyReply {
    const { awayUnits, peers } = this.agent;
    const lost = awayUnits.withMember(pid);
    const why = lost?.whyLost();
    if (why !== undefined) return { sentences: [`${pid} (${lost?.record.comm ?? ''}): ${why}`] };
    const sentence = this.isKrg(pid)
      ? `${pid} is part of krg on ${peers.self.name} and does not move`
      : `there is no process ${pid} on ${peers.self.name}`;
    return { refusal: legacyRefusal('not-found', sentence) };
  }

  // Where its files are read and its packets go.
  private whose(pid: number): string[] {
    const { bodies, peers } = this.agent;
    const body = bodies.get(pid)?.record;
    if (body === undefined) return [];
    const { room, filesOf = body.home } = body;
    const files = peers.name(room?.hasFiles === true ? filesOf : peers.self.id);
    const network = peers.name(room?.hasNetwork === true ? filesOf : peers.self.id);
    return [
      files === network
        ? `It has the files and network of ${files}`
        : `It has the files of ${files} and the network of ${network}`,
    ];
  }

  private nodes(process: NodeProcess): string[] {
    const sets = jointSets(
      this.agent.table.unitOf(process).map((member) => this.capabilities.nodeSets(member)),
    );
    const words = setsText(sets, (id) => this.agent.peers.name(id));
    return words === undefined ? [] : [`Its user ${words}`];
  }

  private declined(pid: number): string[] {
    const nowMs = Date.now();
    return this.balancer.reservations.declines.of(pid).map(({ node, reason, timeMs, isAttempt }) => {
      const ago = `${msText(nowMs - timeMs)} ago`;
      return isAttempt === true
        ? `It was to go to ${node} ${ago} and did not: ${reason}`
        : `${node} was asked ${ago} and did not take it: ${reason}`;
    });
  }

  private find(pid: number): NodeProcess | undefined {
    const alias = parseAlias(pid);
    const process = alias === undefined ? this.agent.table.byPid(pid) : this.agent.table.byHostPid(alias.pid);
    return process?.place === 'native' || process?.place === 'guest' ? process : undefined;
  }

  // What begins on a newer CPU may rely on it.
  private async wayHome(process: NodeProcess): Promise<string[]> {
    const { bodies, files, peers, table } = this.agent;
    const body = bodies.get(process.pid)?.record;
    const known = body === undefined ? [] : this.balancer.featuresOf(body.home);
    if (body === undefined || known.length === 0) return [];
    const members = table.unitOf(process);
    const code = codeOf((await readMaps(files, members)).maps);
    const lacking = lackingText(reliedFeatures({ members, code }, body, ownFeatures()), known);
    return lacking === undefined
      ? []
      : [
          `It cannot go home: it has begun a program or loaded code here, and ${peers.name(body.home)}'s ${lacking}`,
        ];
  }

  // What the balancer does not look at, and why.
  private still(process: NodeProcess): string[] | undefined {
    const { self } = this.agent.peers;
    const who = `${shownPid(this.agent, process)} (${process.stat.comm}) is on ${self.name}`;
    const home = this.agent.bodies.awaitedHome(process.hostPid);
    if (home !== undefined)
      return [`${who} and stands still until its home ${this.agent.peers.name(home)} answers`];
    if (!isClusterPid(process.pid))
      return [
        `${who}, where its PID is ${process.hostPid}: it was started before krg, so that is not unique in the cluster and it cannot move`,
      ];
    const body = this.agent.bodies.ofCgroup(this.agent.cgroups.nameOf(process.hostPid));
    // what it has left here is on its own
    const isIts = body !== undefined && body.record.incarnation >= 0 && body.record.pid !== process.pid;
    if (process.place === 'guest' && isIts)
      return [
        `${who}: it belongs to the unit of ${body.record.pid} and moves with it`,
        ...this.balancer.why(body.record.pid),
      ];
    const { mayMove, why } = this.capabilities.moveRule(process);
    return mayMove
      ? undefined
      : [`${who}: ${why}, so nothing moves it by itself; krgrun or krgcapset would give it CAN_MIGRATE`];
  }

  private rule(process: NodeProcess): string {
    return `The rule for it: ${this.capabilities.moveRule(process).why}`;
  }
}
