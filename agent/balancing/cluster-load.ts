// The last load report of every node: as it is gossiped, as the scheduler reads it, and as people see it.
import { join } from 'node:path';
import type { LoadWindow__Output, NodeFacts__Output, NodeStatus } from '../../proto';
import type { News, WireEntry } from '../../scheduler/gossip/news';
import type { NodeSample } from '../../scheduler/load/samples';
import type { ClusterAgent } from '../membership/cluster-agent';
import { bootIdBytes } from '../gossip/boot-id';
import { bootIdOf, Reports, type Known, type Telling } from '../gossip/load-reports';
import { ownFeatures } from '../linux/cpu-features';
import { readBootId } from '../linux/proc/machine';
import { agentVersion } from '../daemon/version';
import { cardText, NetworkCards, ownCard } from './network-cards';

const MIB = 1 << 20;

/** What people see of this node and the scheduler does not need. */
export interface ForPeople {
  readonly balance: boolean;
  readonly usedCpus: number;
  readonly guestLoad: number;
  /** Programs of this home that run elsewhere. */
  readonly away: number;
  /** Of its memory, what not even a cache uses. */
  readonly unusedBytes: number;
}

export class ClusterLoad {
  private readonly reports: Reports;
  private readonly bootId = bootIdBytes(readBootId());
  private readonly version = agentVersion();
  private readonly mac: Buffer;
  private readonly cards: NetworkCards;

  constructor(private readonly agent: ClusterAgent) {
    const { config, peers } = agent;
    this.mac = ownCard(peers.self.address);
    this.cards = new NetworkCards(join(config.paths.lib, 'network-cards.json'));
    this.reports = new Reports(
      (id) => peers.members.some((node) => node.id === id),
      (id) => peers.name(id),
    );
  }

  /** This node, as it was sampled at `nowMs`. */
  keepOwn(
    sample: NodeSample,
    { balance, usedCpus, guestLoad, unusedBytes, away }: ForPeople,
    nowMs: number,
  ): void {
    const { agent, bootId, mac, version } = this;
    const figures = {
      runnable: sample.runnable,
      guests: sample.guests,
      away,
      balance,
      usedPercent: percent(usedCpus, sample.cpus),
      guestPercent: percent(guestLoad, sample.runnable),
      // 0 is an agent that does not say so
      unusedPercent: Math.max(1, percent(unusedBytes, sample.totalMemoryBytes)),
    };
    const facts = {
      epoch: agent.epoch,
      cpus: sample.cpus,
      speed: sample.speed,
      memTotalMib: Math.floor(sample.totalMemoryBytes / MIB),
      bootId,
      agent: version,
      cpuFeatures: ownFeatures(),
      mac,
    };
    this.reports.keepOwn(
      agent.peers.self.id,
      {
        report: { epoch: agent.epoch, seq: 0 },
        figures,
        freeMemoryBytes: sample.freeMemoryBytes,
        sampledAtMs: nowMs,
      },
      facts,
    );
  }

  /** Instructions that programs of a node may rely on; none where it has not told them. */
  featuresOf(id: number): readonly string[] {
    return this.reports.of(id)?.facts.cpuFeatures ?? [];
  }

  /** How many programs of others run on a node; undefined unless it has told, and looked after `sinceMs`. */
  guestsOf(id: number, sinceMs: number): number | undefined {
    const known = this.reports.of(id);
    return known !== undefined && known.sampledAtMs > sinceMs ? known.figures.guests : undefined;
  }

  tell(entries: News, told: Map<number, number>): Telling {
    return this.reports.tell(entries, told);
  }

  hear(
    facts: readonly NodeFacts__Output[],
    window: Pick<LoadWindow__Output, 'reports'>,
    nowMs: number,
  ): WireEntry[] {
    return this.reports.hear(facts, window, this.agent.peers.self.id, nowMs);
  }

  /** One for each member; of one that has told nothing yet there is only the name. */
  statuses(nowMs: number): NodeStatus[] {
    return this.agent.peers.members.map(({ id, name, address, owner, isHost }) => {
      const known = this.reports.of(id);
      const state = this.stateOf(id, known !== undefined);
      const node = {
        id,
        name,
        address,
        state,
        certificateExpiresMs: this.expiresMs(id),
        uid: owner?.uid ?? 0,
        host: isHost === true,
        mac: this.cardOf(id) || this.cards.of(id),
      };
      return known === undefined ? node : { ...statusOf(known, nowMs), ...node };
    });
  }

  private cardOf(id: number): string {
    return cardText(this.reports.of(id)?.facts.mac ?? Buffer.alloc(0));
  }

  /** Keeps what nodes have told of their network cards for when they are off. Periodic. */
  rememberCards(): void {
    this.cards.remember(new Map(this.agent.peers.nodes.map(({ id }) => [id, this.cardOf(id)])));
  }

  // Of others as the roster has it, which is told each time when one is renewed.
  private expiresMs(id: number): number {
    const { identity, peers, roster } = this.agent;
    return id === peers.self.id
      ? Date.parse(identity.certificate.validTo)
      : (roster?.nodes.find((node) => node.id === id)?.untilMs ?? 0);
  }

  online(): string[] {
    return this.agent.peers.nodes
      .filter(({ id }) => this.stateOf(id, this.reports.of(id) !== undefined) === 'online')
      .map(({ name }) => name);
  }

  // One that is taken for alive, as all are at first, but has not told anything yet has not been reached.
  private stateOf(id: number, isKnown: boolean): string {
    const { peers, gossip } = this.agent;
    const status = id === peers.self.id ? 'alive' : (gossip.failureDetector.statusOf(id) ?? 'alive');
    if (status !== 'alive') return status;
    return isKnown ? 'online' : 'unreachable';
  }
}

function statusOf(known: Known, nowMs: number): NodeStatus {
  const { facts, figures, freeMemoryBytes, sampledAtMs } = known;
  return {
    load: figures.runnable,
    cpus: facts.cpus,
    speed: facts.speed,
    memTotalBytes: facts.memTotalMib * MIB,
    memFreeBytes: freeMemoryBytes,
    guests: figures.guests,
    away: figures.away,
    bootId: bootIdOf(known),
    ageMs: Math.max(0, Math.round(nowMs - sampledAtMs)),
    balance: figures.balance,
    version: facts.agent,
    memUnusedBytes: Math.round((figures.unusedPercent / 100) * facts.memTotalMib) * MIB,
    usedCpus: (figures.usedPercent / 100) * facts.cpus,
    guestLoad: (figures.guestPercent / 100) * figures.runnable,
  };
}

function percent(part: number, whole: number): number {
  return whole > 0 ? Math.round((100 * Math.min(part, whole)) / whole) : 0;
}
