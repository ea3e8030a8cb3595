// Stores the latest load report of each node, and converts reports between the scheduler's form and the
// gossip wire format.
//
// To keep reports small, a node's rarely changing *facts* (CPU count, speed, total memory) travel separately.
// Each version of the facts is sent only once per stream.
import type {
  LoadReport,
  LoadReport__Output,
  LoadWindow__Output,
  NodeFacts,
  NodeFacts__Output,
} from '../../../proto';
import type { Admission, LoadUpdates, WireEntry } from '../../../scheduler/load-exchange/types';
import { decodeBootId } from './boot-id';

const MIB = 1 << 20;
// A version key combines the agent's epoch (run number) with the version of the facts within that run.
const VERSIONS_PER_EPOCH = 1 << 10;
const FLAG = {
  blocked: 1,
  draining: 2,
  balance: 4,
  degraded: 8,
  interactive: 16,
  quiet: 32,
  noCriu: 64,
  inUse: 128,
  reclaimed: 256,
} as const;
const DECISECOND_MS = 100;

/** The parts of a load report that monitoring tools display. */
export interface NodeMetrics {
  readonly runnable: number;
  readonly guests: number;
  readonly remoteCount: number;
  readonly queuedJobs: number;
  readonly balance: boolean;
  /**
   * `usedPercent` is the CPU utilization. `guestPercent` is the share of `runnable` caused by guests, the
   * processes from other nodes. `unusedPercent` is the share of memory that not even the page cache uses.
   */
  readonly usedPercent: number;
  readonly guestPercent: number;
  readonly unusedPercent: number;
  readonly gpusInUse: number;
}

/** The latest facts and load report of one node. */
export interface NodeLoadRecord {
  readonly facts: NodeFacts__Output;
  readonly report: { readonly epoch: number; readonly seq: number };
  readonly metrics: NodeMetrics;
  readonly freeMemoryBytes: number;
  /** When the node took the sample, converted to the local monotonic clock. */
  readonly sampledAtMs: number;
}

/** The facts and reports that one gossip message carries. */
export interface OutgoingReports {
  readonly facts: NodeFacts[];
  readonly reports: LoadReport[];
}

const EMPTY_METRICS: NodeMetrics = {
  runnable: 0,
  guests: 0,
  remoteCount: 0,
  queuedJobs: 0,
  balance: false,
  usedPercent: 0,
  guestPercent: 0,
  unusedPercent: 0,
  gpusInUse: 0,
};
const EMPTY_REPORT = {
  report: { epoch: 0, seq: -1 },
  metrics: EMPTY_METRICS,
  freeMemoryBytes: 0,
  sampledAtMs: -Infinity,
};

/** The latest facts and load report of every node, including this node. */
export class LoadReportStore {
  private readonly records = new Map<number, NodeLoadRecord>();

  constructor(
    private readonly isNode: (id: number) => boolean,
    private readonly nameOf: (id: number) => string,
  ) {}

  get(id: number): NodeLoadRecord | undefined {
    const record = this.records.get(id);
    return record === undefined || record.report.seq < 0 ? undefined : record;
  }

  /** Returns a node's latest facts, even if no load report has followed the facts yet. */
  factsOf(id: number): NodeFacts__Output | undefined {
    return this.records.get(id)?.facts;
  }

  /** Discards the facts and the report of a node that has left the cluster. */
  forget(id: number): void {
    this.records.delete(id);
  }

  /**
   * Stores this node's own sample. Increments the version of the facts if the CPU count, speed, total
   * memory, labels or GPU count changed.
   */
  updateSelf(
    id: number,
    record: Omit<NodeLoadRecord, 'facts'>,
    facts: Omit<NodeFacts__Output, 'node' | 'version'>,
  ): void {
    const old = this.records.get(id)?.facts;
    const isSame =
      old !== undefined &&
      old.cpus === facts.cpus &&
      old.speed === facts.speed &&
      old.gpus === facts.gpus &&
      old.labels.join() === facts.labels.join() &&
      old.memTotalMib === facts.memTotalMib;
    this.records.set(id, {
      ...record,
      facts: isSame ? old : { ...facts, node: id, version: (old?.version ?? 0) + 1 },
    });
  }

  /**
   * Encodes scheduler entries for one peer, adding any facts that the peer lacks.
   *
   * @param sentVersions the version key of the facts already sent on the peer's stream, by node ID; updated
   *   to include the returned facts
   */
  encodeUpdates(entries: LoadUpdates, sentVersions: Map<number, number>): OutgoingReports {
    const outgoing: OutgoingReports = { facts: [], reports: [] };
    for (const entry of entries) {
      const record = this.records.get(entry.nodeId);
      if (record === undefined) continue;
      const versionKey = versionKeyOf(record.facts);
      if (sentVersions.get(entry.nodeId) !== versionKey) outgoing.facts.push(record.facts);
      sentVersions.set(entry.nodeId, versionKey);
      outgoing.reports.push(toReport(entry, record.metrics));
    }
    return outgoing;
  }

  /**
   * Stores the facts and reports that a peer sent, and returns the reports in the scheduler's form. Ignores
   * reports about this node, about non-members, and about nodes whose facts have not arrived.
   */
  decodeUpdates(
    facts: readonly NodeFacts__Output[],
    { reports }: Pick<LoadWindow__Output, 'reports'>,
    selfId: number,
    nowMs: number,
  ): WireEntry[] {
    for (const nodeFacts of facts)
      if (nodeFacts.node !== selfId && this.isNode(nodeFacts.node)) this.storeFacts(nodeFacts);
    return reports
      .filter((report) => report.node !== selfId)
      .flatMap((report) => this.storeReport(report, nowMs));
  }

  private storeFacts(facts: NodeFacts__Output): void {
    const old = this.records.get(facts.node);
    if (old !== undefined && versionKeyOf(old.facts) >= versionKeyOf(facts)) return;
    this.records.set(facts.node, { ...EMPTY_REPORT, ...old, facts });
  }

  private storeReport(report: LoadReport__Output, nowMs: number): WireEntry[] {
    const record = this.records.get(report.node);
    if (record === undefined || record.facts.epoch < report.epoch) return [];
    const { epoch, seq } = record.report;
    if (report.epoch > epoch || (report.epoch === epoch && report.seq > seq))
      this.records.set(report.node, { ...record, ...parseReport(report, nowMs) });
    return [toEntry(report, record.facts, this.nameOf(report.node))];
  }
}

/** Returns the node's boot ID in the kernel's text format. */
export function bootIdOf({ facts }: NodeLoadRecord): string {
  return decodeBootId(facts.bootId);
}

/** Extracts the agent epoch from a version key, as stored in a stream's `sentVersions`. */
export function epochOfVersionKey(versionKey: number | undefined): number | undefined {
  return versionKey === undefined ? undefined : Math.floor(versionKey / VERSIONS_PER_EPOCH);
}

function versionKeyOf({ epoch, version }: NodeFacts__Output): number {
  return epoch * VERSIONS_PER_EPOCH + (version % VERSIONS_PER_EPOCH);
}

function toReport(
  entry: WireEntry,
  {
    guests,
    remoteCount,
    queuedJobs,
    balance,
    usedPercent,
    guestPercent,
    unusedPercent,
    gpusInUse,
  }: NodeMetrics,
): LoadReport {
  return {
    node: entry.nodeId,
    epoch: entry.bootEpoch,
    seq: entry.seq,
    ageMs: Math.max(0, Math.round(entry.ageMs)),
    guests,
    remoteCount,
    gpusInUse: gpusInUse === 0 ? undefined : gpusInUse,
    queuedJobs: queuedJobs === 0 ? undefined : queuedJobs,
    flags: flagsOf(entry, balance),
    upperCenti: toHundredths(entry.upperRunnable),
    runnableCenti: toHundredths(entry.runnable),
    reservedCenti: toHundredths(entry.reserved),
    exportAgeDs: Math.ceil(entry.exportAgeMs / DECISECOND_MS),
    memFreeMib: Math.floor(entry.freeMemoryBytes / MIB),
    // Keep this spread last. V8 creates new hidden classes for every object that has further fields after a
    // leading spread, and only a full garbage collection frees those classes.
    ...(entry.admission === 'quiet' ? {} : { usedPercent, guestPercent, unusedPercent }),
  };
}

function flagsOf({ admission, degraded, interactive }: WireEntry, balance: boolean): number {
  const set = {
    quiet: admission === 'quiet',
    blocked: admission === 'blocked',
    inUse: admission === 'in-use',
    reclaimed: admission === 'reclaimed',
    draining: admission === 'draining',
    noCriu: admission === 'no-criu',
    balance,
    degraded,
    interactive,
  };
  return (Object.keys(FLAG) as (keyof typeof FLAG)[]).reduce(
    (flags, name) => flags | (set[name] ? FLAG[name] : 0),
    0,
  );
}

function parseReport(
  {
    epoch,
    seq,
    ageMs,
    runnableCenti,
    guests,
    remoteCount,
    queuedJobs,
    flags,
    memFreeMib,
    usedPercent,
    guestPercent,
    unusedPercent,
    gpusInUse,
  }: LoadReport__Output,
  nowMs: number,
): Omit<NodeLoadRecord, 'facts'> {
  const metrics = {
    runnable: runnableCenti / 100,
    guests,
    remoteCount,
    queuedJobs,
    balance: (flags & FLAG.balance) !== 0,
    usedPercent,
    guestPercent,
    unusedPercent,
    gpusInUse,
  };
  return { report: { epoch, seq }, metrics, freeMemoryBytes: memFreeMib * MIB, sampledAtMs: nowMs - ageMs };
}

function toEntry(
  report: LoadReport__Output,
  { cpus, speed, memTotalMib }: NodeFacts__Output,
  name: string,
): WireEntry {
  const { flags } = report;
  return {
    nodeId: report.node,
    name,
    bootEpoch: report.epoch,
    seq: report.seq,
    cpus,
    speed,
    ageMs: report.ageMs,
    upperRunnable: report.upperCenti / 100,
    runnable: report.runnableCenti / 100,
    reserved: report.reservedCenti / 100,
    exportAgeMs: report.exportAgeDs * DECISECOND_MS,
    freeMemoryBytes: report.memFreeMib * MIB,
    totalMemoryBytes: memTotalMib * MIB,
    degraded: (flags & FLAG.degraded) !== 0,
    interactive: (flags & FLAG.interactive) !== 0,
    admission: admissionOf(flags),
  };
}

function admissionOf(flags: number): Admission {
  if ((flags & FLAG.draining) !== 0) return 'draining';
  if ((flags & FLAG.quiet) !== 0) return 'quiet';
  if ((flags & FLAG.noCriu) !== 0) return 'no-criu';
  if ((flags & FLAG.inUse) !== 0) return 'in-use';
  if ((flags & FLAG.reclaimed) !== 0) return 'reclaimed';
  return (flags & FLAG.blocked) !== 0 ? 'blocked' : 'open';
}

function toHundredths(value: number): number {
  return Math.max(0, Math.round(100 * value));
}
