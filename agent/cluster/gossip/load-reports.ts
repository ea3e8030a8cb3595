// Load reports of nodes, to and from their form on the wire: small reports, and the facts behind them, which
// are told once on each stream.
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
const VERSIONS_PER_EPOCH = 1 << 10; // of facts within one run; as part of one number with the epoch
const FLAG = { blocked: 1, draining: 2, balance: 4, degraded: 8, interactive: 16, quiet: 32 } as const;
const DECISECOND_MS = 100;

/** What a report says besides what the scheduler reads: for people. */
export interface NodeMetrics {
  readonly runnable: number;
  readonly guests: number;
  readonly remoteCount: number;
  readonly balance: boolean;
  /**
   * Percent of its CPUs that computed, of `runnable` that bodies of other nodes make up, and of its memory
   * that not even a cache uses.
   */
  readonly usedPercent: number;
  readonly guestPercent: number;
  readonly unusedPercent: number;
}

/** All that is known of a node. */
export interface NodeLoadRecord {
  readonly facts: NodeFacts__Output;
  readonly report: { readonly epoch: number; readonly seq: number };
  readonly metrics: NodeMetrics;
  readonly freeMemoryBytes: number;
  /** When this was so, on the clock of `now`. */
  readonly sampledAtMs: number;
}

/** What one exchange carries. */
export interface OutgoingReports {
  readonly facts: NodeFacts[];
  readonly reports: LoadReport[];
}

const EMPTY_METRICS: NodeMetrics = {
  runnable: 0,
  guests: 0,
  remoteCount: 0,
  balance: false,
  usedPercent: 0,
  guestPercent: 0,
  unusedPercent: 0,
};
const EMPTY_REPORT = {
  report: { epoch: 0, seq: -1 },
  metrics: EMPTY_METRICS,
  freeMemoryBytes: 0,
  sampledAtMs: -Infinity,
};

export class LoadReportStore {
  private readonly records = new Map<number, NodeLoadRecord>();

  constructor(
    private readonly isNode: (id: number) => boolean,
    private readonly nameOf: (id: number) => string,
  ) {}

  get(id: number): NodeLoadRecord | undefined {
    const records = this.records.get(id);
    return records === undefined || records.report.seq < 0 ? undefined : records;
  }

  /** This node itself. */
  updateSelf(
    id: number,
    records: Omit<NodeLoadRecord, 'facts'>,
    facts: Omit<NodeFacts__Output, 'node' | 'version'>,
  ): void {
    const old = this.records.get(id)?.facts;
    const isSame =
      old !== undefined &&
      old.cpus === facts.cpus &&
      old.speed === facts.speed &&
      old.memTotalMib === facts.memTotalMib;
    this.records.set(id, {
      ...records,
      facts: isSame ? old : { ...facts, node: id, version: (old?.version ?? 0) + 1 },
    });
  }

  /** `told`: which facts the peer has heard on its stream; what is returned counts as told. */
  encodeUpdates(entries: LoadUpdates, sentVersions: Map<number, number>): OutgoingReports {
    const outgoing: OutgoingReports = { facts: [], reports: [] };
    for (const entry of entries) {
      const records = this.records.get(entry.nodeId);
      if (records === undefined) continue;
      const versionKey = versionKeyOf(records.facts);
      if (sentVersions.get(entry.nodeId) !== versionKey) outgoing.facts.push(records.facts);
      sentVersions.set(entry.nodeId, versionKey);
      outgoing.reports.push(toReport(entry, records.metrics));
    }
    return outgoing;
  }

  /**
   * What a peer told, as the scheduler reads it. Reports of strangers, and those without facts, are passed
   * over.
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
    const records = this.records.get(report.node);
    if (records === undefined || records.facts.epoch < report.epoch) return [];
    const { epoch, seq } = records.report;
    if (report.epoch > epoch || (report.epoch === epoch && report.seq > seq))
      this.records.set(report.node, { ...records, ...parseReport(report, nowMs) });
    return [toEntry(report, records.facts, this.nameOf(report.node))];
  }
}

/** The boot id in a node's facts, as the kernel writes it. */
export function bootIdOf({ facts }: NodeLoadRecord): string {
  return decodeBootId(facts.bootId);
}

/** The epoch of facts that were told, by their mark. */
export function epochOfVersionKey(versionKey: number | undefined): number | undefined {
  return versionKey === undefined ? undefined : Math.floor(versionKey / VERSIONS_PER_EPOCH);
}

function versionKeyOf({ epoch, version }: NodeFacts__Output): number {
  return epoch * VERSIONS_PER_EPOCH + (version % VERSIONS_PER_EPOCH);
}

function toReport(
  entry: WireEntry,
  { guests, remoteCount, balance, usedPercent, guestPercent, unusedPercent }: NodeMetrics,
): LoadReport {
  return {
    node: entry.nodeId,
    epoch: entry.bootEpoch,
    seq: entry.seq,
    ageMs: Math.max(0, Math.round(entry.ageMs)),
    guests,
    remoteCount,
    flags: flagsOf(entry, balance),
    upperCenti: toHundredths(entry.upperRunnable),
    runnableCenti: toHundredths(entry.runnable),
    reservedCenti: toHundredths(entry.reserved),
    exportAgeDs: Math.ceil(entry.exportAgeMs / DECISECOND_MS),
    memFreeMib: Math.floor(entry.freeMemoryBytes / MIB),
    // Last: V8 makes new hidden classes for each object that has more fields behind a leading spread, and only a
    // collection of the whole heap frees them.
    ...(entry.admission === 'quiet' ? {} : { usedPercent, guestPercent, unusedPercent }),
  };
}

function flagsOf({ admission, degraded, interactive }: WireEntry, balance: boolean): number {
  // One that is quiet is blocked as well for an agent that does not know the word: nothing goes there by
  // itself.
  const set = {
    quiet: admission === 'quiet',
    blocked: admission === 'blocked' || admission === 'quiet',
    draining: admission === 'draining',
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
    flags,
    memFreeMib,
    usedPercent,
    guestPercent,
    unusedPercent,
  }: LoadReport__Output,
  nowMs: number,
): Omit<NodeLoadRecord, 'facts'> {
  const metrics = {
    runnable: runnableCenti / 100,
    guests,
    remoteCount,
    balance: (flags & FLAG.balance) !== 0,
    usedPercent,
    guestPercent,
    unusedPercent,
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
  return (flags & FLAG.blocked) !== 0 ? 'blocked' : 'open';
}

function toHundredths(value: number): number {
  return Math.max(0, Math.round(100 * value));
}
