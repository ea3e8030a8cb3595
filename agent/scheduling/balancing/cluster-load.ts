// The last load report of every node: as it is gossiped, as the scheduler reads it, and as people see it.
import { join } from 'node:path';
import type { LoadWindow__Output, NodeFacts__Output, NodeStatus } from '../../../proto';
import type { LoadUpdates, WireEntry } from '../../../scheduler/load-exchange/types';
import type { NodeSample } from '../../../scheduler/load/samples';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { encodeBootId } from '../../cluster/gossip/boot-id';
import {
  bootIdOf,
  LoadReportStore,
  type NodeLoadRecord,
  type OutgoingReports,
} from '../../cluster/gossip/load-reports';
import { localCpuFeatures } from '../../platform/linux/cpu-features';
import { readBootId } from '../../platform/linux/proc/machine';
import { agentVersion } from '../../platform/daemon/version';
import { formatMac, MacAddressStore, localMacAddress } from './mac-addresses';

type Dependencies = Pick<ClusterContext, 'config' | 'epoch' | 'gossip' | 'identity' | 'peers' | 'roster'>;

const MIB = 1 << 20;

/** What people see of this node and the scheduler does not need. */
export interface DisplayMetrics {
  readonly balance: boolean;
  readonly usedCpus: number;
  readonly guestLoad: number;
  /** Programs of this home that run elsewhere. */
  readonly remoteCount: number;
  /** Of its memory, what not even a cache uses. */
  readonly unusedBytes: number;
}

export class ClusterLoad {
  private readonly reports: LoadReportStore;
  private readonly bootId = encodeBootId(readBootId());
  private readonly version = agentVersion();
  private readonly mac: Buffer;
  private readonly macStore: MacAddressStore;

  constructor(private readonly agent: Dependencies) {
    const { config, peers } = agent;
    this.mac = localMacAddress(peers.self.address);
    this.macStore = new MacAddressStore(join(config.paths.lib, 'network-cards.json'));
    this.reports = new LoadReportStore(
      (id) => peers.members.some((node) => node.id === id),
      (id) => peers.name(id),
    );
  }

  /** This node, as it was sampled at `nowMs`. */
  updateSelf(
    sample: NodeSample,
    { balance, usedCpus, guestLoad, unusedBytes, remoteCount }: DisplayMetrics,
    nowMs: number,
  ): void {
    const { agent, bootId, mac, version } = this;
    const metrics = {
      runnable: sample.runnable,
      guests: sample.guests,
      remoteCount,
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
      agentVersion: version,
      cpuFeatures: localCpuFeatures(),
      mac,
    };
    this.reports.updateSelf(
      agent.peers.self.id,
      {
        report: { epoch: agent.epoch, seq: 0 },
        metrics,
        freeMemoryBytes: sample.freeMemoryBytes,
        sampledAtMs: nowMs,
      },
      facts,
    );
  }

  /** Instructions that programs of a node may rely on; none where it has not told them. */
  featuresOf(id: number): readonly string[] {
    return this.reports.get(id)?.facts.cpuFeatures ?? [];
  }

  /** How many programs of others run on a node; undefined unless it has told, and looked after `sinceMs`. */
  guestCountOf(id: number, sinceMs: number): number | undefined {
    const record = this.reports.get(id);
    return record !== undefined && record.sampledAtMs > sinceMs ? record.metrics.guests : undefined;
  }

  encodeUpdates(entries: LoadUpdates, sentVersions: Map<number, number>): OutgoingReports {
    return this.reports.encodeUpdates(entries, sentVersions);
  }

  decodeUpdates(
    facts: readonly NodeFacts__Output[],
    window: Pick<LoadWindow__Output, 'reports'>,
    nowMs: number,
  ): WireEntry[] {
    return this.reports.decodeUpdates(facts, window, this.agent.peers.self.id, nowMs);
  }

  /** One for each member; of one that has told nothing yet there is only the name. */
  statuses(nowMs: number): NodeStatus[] {
    return this.agent.peers.members.map(({ id, name, address, owner, isUntrusted }) => {
      const record = this.reports.get(id);
      const state = this.stateOf(id, record !== undefined);
      const node = {
        id,
        name,
        address,
        state,
        certificateExpiresMs: this.certificateExpiresMs(id),
        uid: owner?.uid ?? 0,
        untrusted: isUntrusted === true,
        mac: this.macOf(id) || this.macStore.get(id),
      };
      return record === undefined ? node : { ...toNodeStatus(record, nowMs), ...node };
    });
  }

  private macOf(id: number): string {
    return formatMac(this.reports.get(id)?.facts.mac ?? Buffer.alloc(0));
  }

  /** Keeps what nodes have told of their network cards for when they are off. Periodic. */
  persistMacAddresses(): void {
    this.macStore.persist(new Map(this.agent.peers.nodes.map(({ id }) => [id, this.macOf(id)])));
  }

  // Of others as the roster has it, which is told each time when one is renewed.
  private certificateExpiresMs(id: number): number {
    const { identity, peers, roster } = this.agent;
    return id === peers.self.id
      ? Date.parse(identity.certificate.validTo)
      : (roster?.nodes.find((node) => node.id === id)?.expiresMs ?? 0);
  }

  onlineNodeNames(): string[] {
    return this.agent.peers.nodes
      .filter(({ id }) => this.stateOf(id, this.reports.get(id) !== undefined) === 'online')
      .map(({ name }) => name);
  }

  // One that is taken for alive, as all are at first, but has not told anything yet has not been reached.
  private stateOf(id: number, hasReported: boolean): string {
    const { peers, gossip } = this.agent;
    const status = id === peers.self.id ? 'alive' : (gossip.failureDetector.statusOf(id) ?? 'alive');
    if (status !== 'alive') return status;
    return hasReported ? 'online' : 'unreachable';
  }
}

function toNodeStatus(record: NodeLoadRecord, nowMs: number): NodeStatus {
  const { facts, metrics, freeMemoryBytes, sampledAtMs } = record;
  return {
    load: metrics.runnable,
    cpus: facts.cpus,
    speed: facts.speed,
    memTotalBytes: facts.memTotalMib * MIB,
    memFreeBytes: freeMemoryBytes,
    guests: metrics.guests,
    remoteCount: metrics.remoteCount,
    bootId: bootIdOf(record),
    ageMs: Math.max(0, Math.round(nowMs - sampledAtMs)),
    balance: metrics.balance,
    version: facts.agentVersion,
    memUnusedBytes: Math.round((metrics.unusedPercent / 100) * facts.memTotalMib) * MIB,
    usedCpus: (metrics.usedPercent / 100) * facts.cpus,
    guestLoad: (metrics.guestPercent / 100) * metrics.runnable,
  };
}

function percent(part: number, whole: number): number {
  return whole > 0 ? Math.round((100 * Math.min(part, whole)) / whole) : 0;
}
