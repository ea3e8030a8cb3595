// One run of the load-balancing demo's busy loops. A shell on the first node starts the loops and waits
// for them, while this module polls the cluster for each loop's location.
import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { refusal } from '../../proto/errors';
import { LabRefusal } from '../refusal';
import type { ClusterView, ClusterPoller } from './cluster-view';
import type { DemoCluster } from './running-cluster';
import { launchScript, LOOPS } from './loops';

export interface LoopRecord {
  /** The loop's number, starting at 1, as in the output file name out.1. */
  readonly number: number;
  readonly pid: number;
  /** The names of the nodes on which the loop was seen, in order. */
  readonly visited: string[];
  migrations: number;
  cpuMs: number;
  /** The exit status reported by the launching shell's `wait`. Undefined until then. */
  status: number | undefined;
}

export interface Batch {
  readonly loops: LoopRecord[];
  view: ClusterView | undefined;
  /** The time from the first loop's start to the last loop's end, or to now while loops are running. */
  elapsedMs: number;
}

/** Short enough to follow a loop that migrates twice in a second. */
const POLL_INTERVAL_MS = 250;
/** A run times out after this multiple of the total CPU time of the loops, plus 30 s. Rootless tasks have a
 * low priority, so they get only a small share of a busy machine. */
const TIMEOUT_FACTOR = 30;

/**
 * Runs the loops, with `work.rounds` iterations each, in a directory that is shared with the first node.
 * Calls `show` after each poll.
 */
export async function runBatch(
  cluster: DemoCluster,
  poller: ClusterPoller,
  work: { rounds: number; folder: string; loopCpuMs: number },
  show: (batch: Batch) => void,
  signal: AbortSignal,
): Promise<Batch> {
  const batch: Batch = { loops: [], view: undefined, elapsedMs: 0 };
  const shell = cluster.startShell(launchScript(cluster.loop, work.rounds), work.folder);
  const monitor = monitorShell(shell, batch, cluster);
  try {
    while (!monitor.ended()) {
      batch.elapsedMs = (monitor.finishedMs ?? performance.now()) - monitor.startedMs;
      if (batch.elapsedMs > TIMEOUT_FACTOR * LOOPS * work.loopCpuMs + 30_000)
        throw new LabRefusal(refusal('demo-timed-out', { seconds: Math.round(batch.elapsedMs / 1000) }));
      await observe(batch, poller);
      show(batch);
      await sleep(POLL_INTERVAL_MS, undefined, { signal });
    }
  } finally {
    shell.kill('SIGKILL'); // the shell's children are killed when the cluster stops
  }
  if (batch.loops.length < LOOPS || batch.loops.some((loop) => loop.status === undefined)) {
    throw new LabRefusal(refusal('demo-shell-failed', { stderr: monitor.stderr() }));
  }
  batch.elapsedMs = (monitor.finishedMs ?? performance.now()) - monitor.startedMs;
  return batch;
}

interface ShellMonitor {
  /** The time at which the shell started the first loop, from `performance.now()`. */
  startedMs: number;
  finishedMs: number | undefined;
  readonly ended: () => boolean;
  readonly stderr: () => string;
}

// Parses the shell's output as it arrives, so that the start and end times are accurate.
function monitorShell(shell: ChildProcess, batch: Batch, cluster: DemoCluster): ShellMonitor {
  let rest = '';
  let stderr = '';
  let ended = false;
  const monitor: ShellMonitor = {
    startedMs: performance.now(),
    finishedMs: undefined,
    ended: () => ended,
    stderr: () => stderr.trim(),
  };
  shell.stdout?.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    if (batch.loops.length === 0) monitor.startedMs = performance.now();
    for (const line of lines) parseLine(batch, line, cluster);
    if (batch.loops.length === LOOPS && batch.loops.every((loop) => loop.status !== undefined))
      monitor.finishedMs ??= performance.now();
  });
  shell.stderr?.setEncoding('utf8').on('data', (text: string) => {
    stderr += text;
  });
  shell.on('error', (error) => {
    stderr += error.message;
    ended = true;
  });
  shell.on('close', () => {
    ended = true;
  });
  return monitor;
}

function parseLine(batch: Batch, line: string, cluster: DemoCluster): void {
  const [keyword, number, value] = line.split(' ');
  if (keyword === 'pid') {
    batch.loops.push({
      number: Number(number),
      pid: cluster.clusterPid(Number(value)),
      visited: [],
      migrations: 0,
      cpuMs: 0,
      status: undefined,
    });
  } else if (keyword === 'status') {
    const loop = batch.loops.find((candidate) => candidate.number === Number(number));
    if (loop !== undefined) loop.status = Number(value);
  }
}

async function observe(batch: Batch, poller: ClusterPoller): Promise<void> {
  const view = await poller.poll(batch.loops.map((loop) => loop.pid));
  if (view === undefined) return;
  batch.view = view;
  for (const observed of view.loops) {
    const loop = batch.loops.find((candidate) => candidate.pid === observed.pid);
    if (loop === undefined) continue;
    if (loop.visited.at(-1) !== observed.node) loop.visited.push(observed.node);
    loop.migrations = Math.max(loop.migrations, observed.migrations);
    loop.cpuMs = Math.max(loop.cpuMs, observed.cpuMs);
  }
}
