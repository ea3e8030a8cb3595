// Holds the latest load report of every node for the balancer. Builds this node's own report, and converts
// reports between the gossip format, the scheduler's format and the `NodeStatus` that tools display.
import { join } from 'node:path';
import type { LoadWindow__Output, NodeFacts__Output, NodeStatus } from '../../../proto';
import { NO_RESOURCES, type NodeResources } from '../../../proto/node-resources';
import { hasOtherProtocol, NODE_PROTOCOL } from '../../../proto/protocol-versions';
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
import { ResourceStore } from './resource-store';

type Dependencies = Pick<ClusterContext, 'config' | 'epoch' | 'gossip' | 'identity' | 'peers' | 'roster'>;

const MIB = 1 << 20;

/** Metrics of this node that tools display and the scheduler does not use. */
export interface DisplayMetrics {
  readonly balance: boolean;
  readonly usedCpus: number;
  readonly guestLoad: number;
  /** The number of programs that started on this node and now run on other nodes. */
  readonly remoteCount: number;
  /** The number of jobs that wait in this node's queue. */
  readonly queuedJobs: number;
  /** Memory that not even the page cache uses. */
  readonly unusedBytes: number;
}

/** The number of a node's GPUs, and of those that jobs hold. */
export interface GpuCounts {
  readonly gpus: number;
  readonly gpusInUse: number;
}

export class ClusterLoad {
  private readonly reports: LoadReportStore;
  private readonly bootId = encodeBootId(readBootId());
  private readonly version = agentVersion();
  private readonly mac: Buffer;
  private readonly macStore: MacAddressStore;
  private readonly resources: ResourceStore;

  constructor(private readonly agent: Dependencies) {
    const { config, peers } = agent;
    this.mac = localMacAddress(peers.self.address);
    this.macStore = new MacAddressStore(join(config.paths.lib, 'network-cards.json'));
    this.resources = new ResourceStore(join(config.paths.lib, 'node-resources.json'));
    this.reports = new LoadReportStore(
      (id) => peers.members.some((node) => node.id === id),
      (id) => peers.name(id),
    );
    peers.on('removed', ({ id }) => {
      this.reports.forget(id);
      this.macStore.forget(id);
      this.resources.set(id, NO_RESOURCES);
    });
  }

  /** Stores this node's load sample, taken at `nowMs`. */
  updateSelf(
    sample: NodeSample,
    {
      balance,
      usedCpus,
      guestLoad,
      unusedBytes,
      remoteCount,
      queuedJobs,
      gpus,
      gpusInUse,
    }: DisplayMetrics & GpuCounts,
    nowMs: number,
  ): void {
    const { agent, bootId, mac, version } = this;
    const metrics = {
      runnable: sample.runnable,
      guests: sample.guests,
      remoteCount,
      gpusInUse,
      queuedJobs,
      balance,
      usedPercent: percent(usedCpus, sample.cpus),
      guestPercent: percent(guestLoad, sample.runnable),
      // At least 1, because 0 denotes an agent that does not report this value.
      unusedPercent: Math.max(1, percent(unusedBytes, sample.totalMemoryBytes)),
    };
    const facts = {
      epoch: agent.epoch,
      cpus: sample.cpus,
      speed: sample.speed,
      memTotalMib: Math.floor(sample.totalMemoryBytes / MIB),
      bootId,
      agentVersion: version,
      protocol: NODE_PROTOCOL,
      cpuFeatures: localCpuFeatures(),
      mac,
      labels: agent.config.resources.labels,
      gpus,
    };
    this.resources.set(agent.peers.self.id, facts);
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

  /** Returns the CPU instruction set features of a node, or an empty list if the node has not reported. */
  featuresOf(id: number): readonly string[] {
    return this.reports.get(id)?.facts.cpuFeatures ?? [];
  }

  /** Returns the labels and GPUs that a node has last reported, even to an earlier agent. */
  resourcesOf(id: number): NodeResources & GpuCounts {
    const resources = this.resources.get(id);
    return {
      ...resources,
      gpusInUse: Math.min(resources.gpus, this.reports.get(id)?.metrics.gpusInUse ?? 0),
    };
  }

  /**
   * Returns the number of guests (other nodes' programs) on a node, or undefined if the node has no report
   * sampled after `sinceMs`.
   */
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
    const { peers } = this.agent;
    const entries = this.reports.decodeUpdates(facts, window, peers.self.id, nowMs);
    for (const { node } of facts) {
      const latest = this.reports.factsOf(node);
      if (latest !== undefined && !peers.isRootless(node)) this.resources.set(node, latest);
    }
    // The scheduler never learns of a node with which it cannot exchange work.
    return entries.filter(({ nodeId }) => !this.isIncompatible(nodeId));
  }

  private isIncompatible(id: number): boolean {
    const facts = this.reports.factsOf(id);
    return facts !== undefined && hasOtherProtocol(facts);
  }

  /** Returns one status per member. A member that has not reported yet has no load fields. */
  statuses(nowMs: number): NodeStatus[] {
    return this.agent.peers.members.map(({ id, name, address, owner, isWorker }) => {
      const record = this.reports.get(id);
      const state = this.stateOf(id, record !== undefined);
      const { labels, gpus, gpusInUse } = this.resourcesOf(id);
      const node = {
        id,
        name,
        address,
        state,
        certificateExpiresMs: this.certificateExpiresMs(id),
        uid: owner?.uid ?? 0,
        worker: isWorker === true,
        mac: this.macOf(id) || this.macStore.get(id),
        labels: [...labels],
        gpus,
        gpusInUse,
      };
      return record === undefined ? node : { ...toNodeStatus(record, nowMs), ...node };
    });
  }

  private macOf(id: number): string {
    return formatMac(this.reports.get(id)?.facts.mac ?? Buffer.alloc(0));
  }

  /**
   * Saves the reported MAC addresses to disk, so that nodes can be woken after they power off. Called
   * periodically.
   */
  persistMacAddresses(): void {
    this.macStore.persist(new Map(this.agent.peers.nodes.map(({ id }) => [id, this.macOf(id)])));
  }

  // Takes a peer's expiry time from the roster, which receives every renewed certificate.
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

  // The failure detector initially assumes that every node is alive, so an alive node without a load report
  // is shown as unreachable. So is a node whose own connections work while its address does not.
  private stateOf(id: number, hasReported: boolean): string {
    const { peers, gossip } = this.agent;
    const status = id === peers.self.id ? 'alive' : (gossip.failureDetector.statusOf(id) ?? 'alive');
    if (status !== 'alive') return status;
    if (!hasReported || !peers.isDialable(id)) return 'unreachable';
    return this.isIncompatible(id) ? 'incompatible' : 'online';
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
    queuedJobs: metrics.queuedJobs,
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
