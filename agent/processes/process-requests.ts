// What tools and other nodes ask of an agent with root about processes, but for moving and signalling them.
import {
  homeNode,
  parseAlias,
  legacyRefuse,
  type CapabilityReply,
  type CapabilityRequest__Output,
  type ListRequest__Output,
  type Process,
} from '../../proto';
import { hasCapability, type CapabilitySets } from '../../proto/capabilities';
import { isNested } from '../units/nested-units';
import { jointSets, mayRunOn } from '../../proto/node-sets';
import type { Balancer } from '../balancing/balancer';
import { toMessage } from '../cluster/peer-client';
import type { NodeProcess } from '../linux/process-table';
import { whyMayNotSignal } from '../native/may-signal';
import type { CapabilityStore } from '../units/capability-store';
import type { Machine } from '../units/machine';
import { ClusterRequests } from './cluster-requests';
import type { Listing } from './listing';

const LIMIT_MS = 2000;

/** Looks at what is executed on this node, while capabilities and balancing ask for it. */
export interface ExecPlacing {
  look(): Promise<void>;
  watch(): Promise<void>;
}

export class ProcessRequests extends ClusterRequests {
  constructor(
    private readonly agent: Machine,
    private readonly listing: Listing,
    balancer: Balancer,
    private readonly capabilities: CapabilityStore,
    private readonly execPlacement: ExecPlacing,
  ) {
    super(agent, balancer);
  }

  override ownProcesses(request: ListRequest__Output): Promise<Process[]> {
    return this.listing.list(request);
  }

  override setOwnBalance(on: boolean): void {
    super.setOwnBalance(on);
    void this.execPlacement.look();
  }

  /** Shows or changes the sets of a process, on the node where it runs. */
  async changeCapabilities(asked: Omit<CapabilityRequest__Output, 'deputy'>): Promise<CapabilityReply> {
    const request = { ...asked, deputy: false };
    const own = await this.ownCapabilities(request);
    // so that what is executed next is seen
    if (own !== undefined && request.changes.length > 0) await this.execPlacement.watch();
    if (own !== undefined) return this.tellHome(request, own);
    const { processes } = await this.clusterProcesses({
      pids: [request.pid],
      withReasons: false,
      withRelatives: false,
      node: 0,
    });
    const node = processes?.[0]?.node;
    if (node === undefined)
      return { refusal: toMessage(legacyRefuse('not-found', `there is no process ${request.pid}`).error) };
    const answer = await this.agent.peers.ask(node, 'Capabilities', request, LIMIT_MS);
    return answer.ok ? this.tellHome(request, answer.value) : { refusal: toMessage(answer.error) };
  }

  // Which saves what has SURVIVE, wherever that runs: one that has come home has a deputy there all the same.
  private async tellHome(
    request: CapabilityRequest__Output,
    reply: CapabilityReply,
  ): Promise<CapabilityReply> {
    const home = homeNode(request.pid);
    if (request.changes.length === 0 || reply.refusal || home === undefined) return reply;
    const same = { ...request, deputy: true };
    if (home === this.agent.peers.self.id) await this.ownCapabilities(same);
    else await this.agent.peers.ask(home, 'Capabilities', same, LIMIT_MS);
    return reply;
  }

  /** The same for a process that runs here; undefined when none of that PID does. */
  async ownCapabilities(request: CapabilityRequest__Output): Promise<CapabilityReply | undefined> {
    const { table, peers } = this.agent;
    table.refreshRan();
    const alias = parseAlias(request.pid);
    const hostPid = alias?.node === peers.self.id ? alias.pid : request.deputy ? request.pid : undefined;
    const process = hostPid === undefined ? table.byPid(request.pid) : table.byHostPid(hostPid);
    if (process === undefined || (request.deputy && process.place === 'native')) return undefined;
    const forbidden =
      request.changes.length === 0
        ? undefined
        : await whyMayNotSignal(this.agent, request.actor, [{ pid: request.pid, hostPid: process.hostPid }]);
    if (forbidden !== undefined) return { refusal: toMessage(forbidden) };
    const done = this.capabilities.change(process, request.changes);
    return done.ok
      ? {
          sets: done.value,
          note: this.whyUnsaved(process, request, done.value) ?? this.noteOf(process, request),
        }
      : { refusal: toMessage(done.error) };
  }

  // Only a process of which its home has a deputy becomes a job there.
  private whyUnsaved(
    process: NodeProcess,
    { changes }: CapabilityRequest__Output,
    { effective }: CapabilitySets,
  ): string | undefined {
    const isAsked = changes.some(({ spec }) => /^[^-].*SURVIVE|^SURVIVE/.test(spec));
    const isJob = hasCapability(effective, 'SURVIVE') && !isNested(this.agent, process);
    return isAsked && process.place === 'guest' && !isJob
      ? 'what a program starts after it has been moved is saved only with that: give SURVIVE to the program itself'
      : undefined;
  }

  // What the change of a node set comes to where the process is now.
  private noteOf(process: NodeProcess, { changes }: CapabilityRequest__Output): string {
    const { peers, table } = this.agent;
    const sets = jointSets(table.unitOf(process).map((member) => this.capabilities.nodeSets(member)));
    if (!changes.some(({ set }) => set === 'allow' || set === 'deny') || mayRunOn(sets, peers.self.id))
      return '';
    const where = `${process.pid} (${process.stat.comm}) is on ${peers.self.name}, where it may not run now`;
    if (!this.capabilities.mayMigrate(process))
      return `${where}; nothing moves it by itself, since it has not CAN_MIGRATE: migrate it`;
    return this.balancer.view.balance
      ? `${where}, and leaves as soon as it can and another node takes it`
      : `${where}; automatic migration is off there: migrate it`;
  }
}
