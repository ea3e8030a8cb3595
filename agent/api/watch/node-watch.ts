// Produces this node's part of the cluster watch (cluster-watch.ts): its processes (as selected by a
// `ProcessSource`), its migrations, and its journal. Nothing is scanned while there are no subscribers.
import type { ActiveMigration, Process } from '../../../proto';
import { every } from '../../platform/daemon/ticker';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import {
  whenDisconnected,
  Subscribers,
  streamSender,
  type SendUpdate,
  type WatchStream,
} from './subscribers';
import { MAX_LOG_ENTRIES, VersionedStore } from './versioned-store';
import { isProcessChangeSignificant } from './change-thresholds';

const POLL_INTERVAL_MS = 250; // the start of a migration is reported within this time
// More frequent process metrics are not useful to watchers, however often the scheduler samples.
const MIN_PROCESS_SCAN_INTERVAL_MS = 900;

/** Provides the processes and migrations of a node. */
export interface ProcessSource {
  /** A counter that changes whenever new measurements are available. */
  readonly samples: number;
  /** Returns the processes that are listed individually, and the number of other (idle) processes. */
  scan(migrations: readonly ActiveMigration[]): {
    readonly processes: readonly Process[];
    readonly idle: number;
  };
  /** Returns the migrations in progress of process trees whose home is this node. */
  activeMigrations(): ActiveMigration[];
}

export class NodeWatch {
  private readonly store = new VersionedStore(isProcessChangeSignificant);
  private readonly subscribers = new Subscribers(this.store, 0);
  private samples = -1;
  private lastScanMs = -Infinity;
  private journalPosition = 0;

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers' | 'journal'>,
    private readonly source: ProcessSource,
  ) {}

  /**
   * Starts the timer that polls for changes while there are subscribers. Returns a function that stops the
   * timer.
   */
  start(log: ClusterContext['log']): () => void {
    return every(
      POLL_INTERVAL_MS,
      log,
      () => this.poll(),
      () => this.subscribers.hasSubscribers,
    );
  }

  /** Sends updates to another node's agent until that agent disconnects. */
  serve(stream: WatchStream): void {
    void whenDisconnected(stream).then(this.subscribe(streamSender(stream)));
  }

  /** Sends a full snapshot and then every change. Returns a function that unsubscribes. */
  subscribe(send: SendUpdate): () => void {
    if (!this.subscribers.hasSubscribers) this.refresh();
    return this.subscribers.add(send);
  }

  private poll(): void {
    if (!this.subscribers.hasSubscribers) return;
    this.refresh();
    this.subscribers.notifyAll();
  }

  private refresh(): void {
    const { store, source } = this;
    const migrations = source.activeMigrations();
    store.setMigrations(migrations);
    this.readJournal();
    const nowMs = performance.now();
    if (source.samples === this.samples || nowMs - this.lastScanMs < MIN_PROCESS_SCAN_INTERVAL_MS) return;
    this.lastScanMs = nowMs;
    this.samples = source.samples;
    const { processes, idle } = source.scan(migrations);
    const vanishedPids = new Set(store.listedProcesses().map(([pid]) => pid));
    for (const process of processes) {
      store.setProcess(process, nowMs);
      vanishedPids.delete(process.pid ?? 0);
    }
    // A tree leaves this node before the journal reports the migration, and only that entry moves the rows.
    const awaitsEntry = migrations.some(({ pid = 0 }) => vanishedPids.has(pid));
    if (!awaitsEntry) for (const pid of vanishedPids) store.removeProcess(pid);
    store.setIdle({ node: this.agent.peers.self.id, processes: idle });
  }

  private readJournal(): void {
    const { journal } = this.agent;
    const count = Math.min(journal.totalWritten - this.journalPosition, MAX_LOG_ENTRIES);
    this.journalPosition = journal.totalWritten;
    if (count > 0) this.store.addEntries(journal.last(count));
  }
}
