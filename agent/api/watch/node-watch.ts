// What this node tells whoever watches the cluster: its processes that compute or are away from home, its moves
// and its journal. Nobody looks at anything while nobody listens.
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

const POLL_INTERVAL_MS = 250; // a move is seen to begin within this
const MIN_PROCESS_SCAN_INTERVAL_MS = 900; // more often nobody's figures are worth a look, however often the scheduler samples

/** What runs on a node. */
export interface ProcessSource {
  /** How often it was measured. */
  readonly samples: number;
  /** Those that are told one by one, and how many others there are. */
  scan(migrations: readonly ActiveMigration[]): {
    readonly processes: readonly Process[];
    readonly idle: number;
  };
  /** Of units of this home. */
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

  /** Looks for what is new while somebody listens; returns what ends that. */
  start(log: ClusterContext['log']): () => void {
    return every(
      POLL_INTERVAL_MS,
      log,
      () => this.poll(),
      () => this.subscribers.hasSubscribers,
    );
  }

  /** Serves another agent. */
  serve(stream: WatchStream): void {
    void whenDisconnected(stream).then(this.subscribe(streamSender(stream)));
  }

  /** As `Listeners.add`. */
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
    for (const pid of vanishedPids) store.removeProcess(pid);
    store.setIdle({ node: this.agent.peers.self.id, processes: idle });
  }

  private readJournal(): void {
    const { journal } = this.agent;
    const count = Math.min(journal.totalWritten - this.journalPosition, MAX_LOG_ENTRIES);
    this.journalPosition = journal.totalWritten;
    if (count > 0) this.store.addEntries(journal.last(count));
  }
}
