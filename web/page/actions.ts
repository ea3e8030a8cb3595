// The user actions of krgview's page (migrate, lock, signal, balance, drain), whether triggered by mouse, key
// or menu. Each action reports its outcome in a toast. Migrations and drains offer an Undo button instead of
// asking for confirmation.
import type { Reply, MigrateResponse } from '../wire';
import type { Cluster } from './model/cluster';
import { pluralize, formatSentence } from './model/format';
import { perform, drain } from './server';

/** A temporary notification at the bottom of the page. */
export interface Toast {
  readonly id: number;
  readonly kind: 'plain' | 'bad';
  readonly text: string;
  /** The label and click handler of an optional button. */
  readonly button?: readonly [string, () => void];
}

const SIGNALS = {
  Stop: { number: 19, name: 'SIGSTOP' },
  Continue: { number: 18, name: 'SIGCONT' },
  Terminate: { number: 15, name: 'SIGTERM' },
  Kill: { number: 9, name: 'SIGKILL' },
} as const;
export type SignalName = keyof typeof SIGNALS;

const TOAST_MS = 6_000;
const UNDO_MS = 12_000;
const ERROR_TOAST_MS = 10_000;
/**
 * After a successful migration, the page keeps drawing the process on the target node for this long, so that
 * the server's feed of cluster updates has time to report the new node.
 */
const ARRIVAL_GRACE_MS = 3_000;

/** Sends user actions to the krgview server, and manages the toasts that report the results. */
export class Actions {
  #serial = 0;

  constructor(
    private readonly cluster: Cluster,
    private readonly setToasts: (change: (toasts: readonly Toast[]) => readonly Toast[]) => void,
  ) {}

  notify(text: string, button?: Toast['button']): void {
    const toast = this.#show({ kind: 'plain', text, ...(button === undefined ? {} : { button }) });
    this.#dismissAfter(toast, button === undefined ? TOAST_MS : UNDO_MS);
  }

  notifyError(text: string): void {
    this.#dismissAfter(this.#show({ kind: 'bad', text: formatSentence(text) }), ERROR_TOAST_MS);
  }

  /** Migrates the processes. `target` is a node name, `home`, or `balance` for the scheduler's choice. */
  async migrate(pids: readonly number[], target: string): Promise<void> {
    const before = pids.map((pid) => this.cluster.processes.get(pid));
    const replies = await Promise.all(pids.map((pid) => this.#requestMigration(pid, target)));
    const migrated = replies.flatMap((answer, index) =>
      answer.ok ? [{ answer, process: before[index] }] : [],
    );
    for (const answer of replies) if (!answer.ok) this.notifyError(answer.message);
    const [first] = migrated;
    if (first === undefined) return;
    const undo = (): void => {
      for (const { process } of migrated)
        if (process !== undefined) void this.#migrateBack([process.pid], this.cluster.name(process.node));
    };
    const { node, downtimeMs } = first.answer;
    const name = first.process?.comm ?? String(pids[0]);
    const wasAlreadyThere = first.process?.node === node;
    if (migrated.length > 1) this.notify(`${migrated.length} processes migrated`, ['Undo', undo]);
    else if (wasAlreadyThere) this.notify(`${name} is already on ${this.cluster.name(node)}`);
    else
      this.notify(`${name} migrated to ${this.cluster.name(node)} (downtime ${Math.round(downtimeMs)} ms)`, [
        'Undo',
        undo,
      ]);
  }

  async #migrateBack(pids: readonly number[], target: string): Promise<void> {
    for (const pid of pids) {
      const done = await this.#requestMigration(pid, target);
      if (!done.ok) this.notifyError(done.message);
    }
  }

  // Draws the process on the target node optimistically. A migration takes about a second, during which the
  // page would otherwise seem unresponsive.
  async #requestMigration(pid: number, target: string): Promise<Reply<MigrateResponse>> {
    const { cluster } = this;
    const node =
      target === 'home'
        ? cluster.processes.get(pid)?.home
        : cluster.ordered.find(({ name }) => name === target)?.id;
    if (node !== undefined) cluster.setPendingTarget(pid, node);
    this.#redraw();
    const done = await perform<MigrateResponse>('move', { pid, target });
    const settle = (): void => {
      cluster.clearPendingTarget(pid);
      this.#redraw();
    };
    if (done.ok) setTimeout(settle, ARRIVAL_GRACE_MS);
    else settle();
    return done;
  }

  #redraw(): void {
    this.setToasts((toasts) => [...toasts]);
  }

  /** Locks processes to their current nodes, or unlocks them. Without `shouldLock`, toggles each lock. */
  async lock(pids: readonly number[], shouldLock?: boolean): Promise<void> {
    for (const pid of pids) {
      const process = this.cluster.processes.get(pid);
      const on = shouldLock ?? process?.isLocked !== true;
      const done = await perform('lock', { pid, on });
      const name = process?.comm ?? String(pid);
      if (!done.ok) this.notifyError(done.message);
      else this.notify(on ? `${name} is locked to its node` : `${name} is unlocked`);
    }
  }

  async signal(pids: readonly number[], signalName: SignalName): Promise<void> {
    const { number, name } = SIGNALS[signalName];
    const process = this.cluster.processes.get(pids[0] ?? 0);
    const subject = pids.length > 1 ? `${pids.length} processes` : (process?.comm ?? String(pids[0]));
    const done = await perform('signal', { pids, number });
    if (done.ok) this.notify(`Sent ${name} to ${subject}`);
    else this.notifyError(done.message);
  }

  async balance(on: boolean): Promise<void> {
    const done = await perform('balance', { on });
    if (done.ok) this.notify(on ? 'Automatic load balancing is on' : 'Automatic load balancing is off');
    else this.notifyError(done.message);
  }

  /** Migrates all automatically migratable processes off a node, and shows the progress in a toast. */
  async drain(node: number): Promise<void> {
    const name = this.cluster.name(node);
    const stop = new AbortController();
    const migratedPids: number[] = [];
    const stayReasons: string[] = [];
    const button = ['Stop', (): void => stop.abort()] as const;
    const toast = this.#show({ kind: 'plain', text: `Draining ${name}`, button });
    let treeCount = 0;
    let refused = '';
    await drain(
      name,
      (event) => {
        refused = event.refused;
        treeCount = Math.max(treeCount, event.treeCount);
        if (event.pid !== 0 && event.target !== '') migratedPids.push(event.pid);
        else if (event.pid !== 0) stayReasons.push(`${event.comm}: ${event.reason}`);
        this.#updateToast(toast, `Draining ${name}: ${migratedPids.length} of ${treeCount} migrated`);
      },
      stop.signal,
    );
    this.#dismissAfter(toast, 0);
    if (refused !== '') return this.notifyError(refused);
    if (migratedPids.length === 0)
      return this.notify(`No process was migrated from ${name}. ${formatSentence(stayReasons[0] ?? '')}`);
    const staying =
      stayReasons.length === 0
        ? ''
        : `, ${stayReasons.length} remaining. ${formatSentence(stayReasons[0] ?? '')}`;
    return this.notify(
      `${pluralize(migratedPids.length, 'process', 'processes')} migrated from ${name}${staying}`,
      ['Undo', () => void this.#migrateBack(migratedPids, name)],
    );
  }

  dismiss(toast: Toast): void {
    this.#dismissAfter(toast.id, 0);
  }

  #show(toast: Omit<Toast, 'id'>): number {
    const id = (this.#serial += 1);
    this.setToasts((toasts) => [...toasts.slice(-2), { ...toast, id }]);
    return id;
  }

  #updateToast(id: number, text: string): void {
    this.setToasts((toasts) => toasts.map((toast) => (toast.id === id ? { ...toast, text } : toast)));
  }

  #dismissAfter(id: number, afterMs: number): void {
    setTimeout(() => this.setToasts((toasts) => toasts.filter((toast) => toast.id !== id)), afterMs);
  }
}
