// The event loop of an interactive mosmon, the terminal load monitor. Receives cluster updates
// (cluster-watcher.ts), handles keys, resizes and signals, redraws the screen, and always restores the
// terminal.
import { constants } from 'node:os';
import { performance } from 'node:perf_hooks';
import type {
  LogEntry__Output as LogEntry,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import type { LocalAgent } from '../../in-agent/agent-client';
import { pidsOnScreen } from './detail';
import { MARKER_DURATION_MS } from './events';
import { renderFrame } from './frame';
import { KeyReader } from './keys';
import { handleKey, type Effect } from './key-handler';
import type { Screen } from './screen';
import { withLogEntries, withNodes, withProcesses, type Size, type State } from './state';
import { TerminalGuard } from './terminal-guard';
import { ClusterWatcher, type Listener } from './cluster-watcher';

/**
 * How long to wait for the rest of an escape sequence before treating the input as the Escape key. For
 * comparison, vim waits 100 ms.
 */
const ESCAPE_MS = 50;
const PLAIN_SIZE: Size = { rows: 24, columns: 80 };

/** One interactive mosmon session, which owns the current `State`. */
export class Session implements Listener {
  private readonly keys = new KeyReader();
  private readonly watcher: ClusterWatcher;
  private readonly terminalGuard: TerminalGuard;
  private hasEnded = false;
  /** Resolves `run` with the exit status. */
  private readonly finish: (status: number) => void;
  private readonly finished: Promise<number>;

  constructor(
    private readonly agent: LocalAgent,
    private readonly screen: Screen,
    private state: State,
    intervalMs: number,
  ) {
    ({ promise: this.finished, resolve: this.finish } = Promise.withResolvers<number>());
    this.watcher = new ClusterWatcher(agent, this, intervalMs);
    this.terminalGuard = new TerminalGuard(screen, {
      input: (text) => this.onInput(text),
      redraw: () => this.redraw(),
      end: (signal) => this.end(128 + constants.signals[signal]),
    });
  }

  /**
   * Runs until a key or a signal ends the session. Resolves to the exit status, which is 128 + n after signal
   * n.
   */
  async run(): Promise<number> {
    this.terminalGuard.start();
    try {
      this.redraw();
      // Do not wait for the watcher to stop. A reply may still be pending, and the user should get the
      // terminal back immediately.
      return await Promise.race([this.finished, this.watcher.run().then(() => this.finished)]);
    } finally {
      this.terminalGuard.end();
    }
  }

  onNodes(nodes: readonly NodeStatus[]): void {
    this.setState(withNodes(this.state, nodes, performance.now()));
  }

  onError(error: string): void {
    this.setState({ ...this.state, agentError: error });
  }

  onLogEntries(entries: readonly LogEntry[]): void {
    this.setState(withLogEntries(this.state, entries, performance.now()));
    setTimeout(() => this.redraw(), MARKER_DURATION_MS).unref(); // redraw to unmark the migrations' nodes
  }

  onProcesses(nodeId: number, processes: readonly Process[] | undefined): void {
    const isFirst = this.state.detail?.source === 'asked';
    this.setState(withProcesses(this.state, nodeId, processes));
    // A node's first process list determines which processes are on the screen. Poll again to fetch the
    // reasons that prevent those processes from migrating.
    if (isFirst && processes !== undefined) void this.watcher.pollProcesses();
  }

  visibleDetail(): { nodeId: number; pids: readonly number[] } | undefined {
    const { detail } = this.state;
    return detail === undefined
      ? undefined
      : { nodeId: detail.nodeId, pids: pidsOnScreen(detail, this.size) };
  }

  private get size(): Size {
    const { rows, columns } = process.stdout;
    // A terminal whose size was never set, such as a serial line, reports 0.
    return { rows: rows || PLAIN_SIZE.rows, columns: columns || PLAIN_SIZE.columns };
  }

  private setState(state: State): void {
    this.state = state;
    this.redraw();
  }

  private redraw(): void {
    this.screen.draw(renderFrame(this.state, this.size, performance.now()));
  }

  private end(status: number): void {
    this.hasEnded = true;
    this.terminalGuard.end();
    this.watcher.stop();
    this.finish(status);
  }

  private onInput(text: string): void {
    this.handleKeys(this.keys.feed(text));
    if (this.keys.hasPending) setTimeout(() => this.handleKeys(this.keys.flush()), ESCAPE_MS).unref();
  }

  private handleKeys(keys: readonly string[]): void {
    for (const key of keys) {
      const { state, effect } = handleKey(this.state, key, this.size);
      this.state = state;
      if (effect !== undefined) this.applyEffect(effect);
      if (this.hasEnded) return;
    }
    if (keys.length > 0) this.redraw();
  }

  private applyEffect(effect: Effect): void {
    switch (effect.kind) {
      case 'quit':
        return this.end(0);
      case 'interrupt':
        return this.end(128 + constants.signals[effect.signal]);
      case 'suspend':
        return this.terminalGuard.suspend();
      case 'redraw':
        return this.screen.clear();
      case 'look':
        return void this.watcher.pollProcesses();
      case 'move':
        return void this.migrate(effect.pid, effect.target);
    }
  }

  // Migrates a process and shows the outcome in the status line. Never rejects, because the agent client
  // returns failures as values.
  private async migrate(pid: number, target: string): Promise<void> {
    const reason = `requested by ${process.pid} (mosmon)`;
    const reply = await this.agent.migrate({ pid, target, reason, automatic: false });
    if (this.hasEnded) return;
    this.setState({
      ...this.state,
      statusMessage: reply.ok ? this.formatSuccess(pid, reply.value) : reply.error.message,
    });
    void this.watcher.pollProcesses();
  }

  private formatSuccess(
    pid: number,
    { node, totalMs, downtimeMs, note }: { node: number; totalMs: number; downtimeMs: number; note: string },
  ): string {
    const name = this.state.nodes.find(({ id }) => id === node)?.name ?? String(node);
    if (totalMs === 0) return `${pid} runs on ${name} already`;
    return `${pid} runs on ${name}, frozen for ${downtimeMs.toFixed(0)} ms of ${totalMs.toFixed(0)} ms${note === '' ? '' : `; ${note}`}`;
  }
}
