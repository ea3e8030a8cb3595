// Load reports of nodes, to and from their form on the wire: small reports, and the facts behind them, which
// are told once on each stream.
import type {
  LoadReport,
  LoadReport__Output,
  LoadWindow__Output,
  NodeFacts,
  NodeFacts__Output,
} from '../../proto';
import type { Admission, News, WireEntry } from '../../scheduler/gossip/news';
import { bootIdText } from './boot-id';

const MIB = 1 << 20;
const VERSIONS = 1 << 10; // of facts within one run; as part of one number with the epoch
const FLAG = { blocked: 1, draining: 2, balance: 4, degraded: 8, person: 16, quiet: 32 } as const;
const DECISECOND_MS = 100;

/** What a report says besides what the scheduler reads: for people. */
export interface Figures {
  readonly runnable: number;
  readonly guests: number;
  readonly away: number;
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
export interface Known {
  readonly facts: NodeFacts__Output;
  readonly report: { readonly epoch: number; readonly seq: number };
  readonly figures: Figures;
  readonly freeMemoryBytes: number;
  /** When this was so, on the clock of `now`. */
  readonly sampledAtMs: number;
}

/** What one exchange carries. */
export interface Telling {
  readonly facts: NodeFacts[];
  readonly reports: LoadReport[];
}

const NO_FIGURES: Figures = {
  runnable: 0,
  guests: 0,
  away: 0,
  balance: false,
  usedPercent: 0,
  guestPercent: 0,
  unusedPercent: 0,
};
const NO_REPORT = {
  report: { epoch: 0, seq: -1 },
  figures: NO_FIGURES,
  freeMemoryBytes: 0,
  sampledAtMs: -Infinity,
};

export class Reports {
  private readonly known = new Map<number, Known>();

  constructor(
    private readonly isNode: (id: number) => boolean,
    private readonly nameOf: (id: number) => string,
  ) {}

  of(id: number): Known | undefined {
    const known = this.known.get(id);
    return known === undefined || known.report.seq < 0 ? undefined : known;
  }

  /** This node itself. */
  keepOwn(id: number, known: Omit<Known, 'facts'>, facts: Omit<NodeFacts__Output, 'node' | 'version'>): void {
    const old = this.known.get(id)?.facts;
    const isSame =
      old !== undefined &&
      old.cpus === facts.cpus &&
      old.speed === facts.speed &&
      old.memTotalMib === facts.memTotalMib;
    this.known.set(id, {
      ...known,
      facts: isSame ? old : { ...facts, node: id, version: (old?.version ?? 0) + 1 },
    });
  }

  /** `told`: which facts the peer has heard on its stream; what is returned counts as told. */
  tell(entries: News, told: Map<number, number>): Telling {
    const telling: Telling = { facts: [], reports: [] };
    for (const entry of entries) {
      const known = this.known.get(entry.nodeId);
      if (known === undefined) continue;
      const mark = markOf(known.facts);
      if (told.get(entry.nodeId) !== mark) telling.facts.push(known.facts);
      told.set(entry.nodeId, mark);
      telling.reports.push(toReport(entry, known.figures));
    }
    return telling;
  }

  /**
   * What a peer told, as the scheduler reads it. Reports of strangers, and those without facts, are passed
   * over.
   */
  hear(
    facts: readonly NodeFacts__Output[],
    { reports }: Pick<LoadWindow__Output, 'reports'>,
    selfId: number,
    nowMs: number,
  ): WireEntry[] {
    for (const one of facts) if (one.node !== selfId && this.isNode(one.node)) this.learn(one);
    return reports.filter((report) => report.node !== selfId).flatMap((report) => this.read(report, nowMs));
  }

  private learn(facts: NodeFacts__Output): void {
    const old = this.known.get(facts.node);
    if (old !== undefined && markOf(old.facts) >= markOf(facts)) return;
    this.known.set(facts.node, { ...NO_REPORT, ...old, facts });
  }

  private read(report: LoadReport__Output, nowMs: number): WireEntry[] {
    const known = this.known.get(report.node);
    if (known === undefined || known.facts.epoch < report.epoch) return [];
    const { epoch, seq } = known.report;
    if (report.epoch > epoch || (report.epoch === epoch && report.seq > seq))
      this.known.set(report.node, { ...known, ...readReport(report, nowMs) });
    return [toEntry(report, known.facts, this.nameOf(report.node))];
  }
}

/** The boot id in a node's facts, as the kernel writes it. */
export function bootIdOf({ facts }: Known): string {
  return bootIdText(facts.bootId);
}

/** The epoch of facts that were told, by their mark. */
export function epochTold(mark: number | undefined): number | undefined {
  return mark === undefined ? undefined : Math.floor(mark / VERSIONS);
}

function markOf({ epoch, version }: NodeFacts__Output): number {
  return epoch * VERSIONS + (version % VERSIONS);
}

function toReport(
  entry: WireEntry,
  { guests, away, balance, usedPercent, guestPercent, unusedPercent }: Figures,
): LoadReport {
  return {
    node: entry.nodeId,
    epoch: entry.bootEpoch,
    seq: entry.seq,
    ageMs: Math.max(0, Math.round(entry.ageMs)),
    guests,
    away,
    flags: flagsOf(entry, balance),
    upperCenti: centi(entry.upperRunnable),
    runnableCenti: centi(entry.runnable),
    reservedCenti: centi(entry.reserved),
    exportAgeDs: Math.ceil(entry.exportAgeMs / DECISECOND_MS),
    memFreeMib: Math.floor(entry.freeMemoryBytes / MIB),
    // Last: V8 makes new hidden classes for each object that has more fields behind a leading spread, and only a
    // collection of the whole heap frees them.
    ...(entry.admission === 'quiet' ? {} : { usedPercent, guestPercent, unusedPercent }),
  };
}

function flagsOf({ admission, degraded, person }: WireEntry, balance: boolean): number {
  // One that is quiet is blocked as well for an agent that does not know the word: nothing goes there by
  // itself.
  const set = {
    quiet: admission === 'quiet',
    blocked: admission === 'blocked' || admission === 'quiet',
    draining: admission === 'draining',
    balance,
    degraded,
    person,
  };
  return (Object.keys(FLAG) as (keyof typeof FLAG)[]).reduce(
    (flags, name) => flags | (set[name] ? FLAG[name] : 0),
    0,
  );
}

function readReport(
  {
    epoch,
    seq,
    ageMs,
    runnableCenti,
    guests,
    away,
    flags,
    memFreeMib,
    usedPercent,
    guestPercent,
    unusedPercent,
  }: LoadReport__Output,
  nowMs: number,
): Omit<Known, 'facts'> {
  const figures = {
    runnable: runnableCenti / 100,
    guests,
    away,
    balance: (flags & FLAG.balance) !== 0,
    usedPercent,
    guestPercent,
    unusedPercent,
  };
  return { report: { epoch, seq }, figures, freeMemoryBytes: memFreeMib * MIB, sampledAtMs: nowMs - ageMs };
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
    person: (flags & FLAG.person) !== 0,
    admission: admissionOf(flags),
  };
}

function admissionOf(flags: number): Admission {
  if ((flags & FLAG.draining) !== 0) return 'draining';
  if ((flags & FLAG.quiet) !== 0) return 'quiet';
  return (flags & FLAG.blocked) !== 0 ? 'blocked' : 'open';
}

function centi(value: number): number {
  return Math.max(0, Math.round(100 * value));
}
