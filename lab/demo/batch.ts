// One run of the loops: a shell on the first node starts them and waits, while we watch where they are.
import { spawn, type ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { refusal } from '../../proto/errors';
import { enterArguments } from '../exec';
import { treeFile } from '../layout';
import { LabRefusal } from '../refusal';
import type { Lab } from '../state';
import type { ClusterView, ClusterPoller } from './cluster-view';
import { launchScript, LOOPS } from './loops';

export interface LoopRecord {
  /** 1.. as in out.1 */
  readonly number: number;
  readonly pid: number;
  /** Names of nodes in the order it was seen on them. */
  readonly visited: string[];
  migrations: number;
  cpuMs: number;
  /** What the launching shell's wait said; undefined while it waits. */
  status: number | undefined;
}

export interface Batch {
  readonly loops: LoopRecord[];
  view: ClusterView | undefined;
  /** From the first loop's start to the last one's end, or to now. */
  elapsedMs: number;
}

/** Often enough to see every stop of a loop that is moved twice in a second. */
const POLL_INTERVAL_MS = 250;
/** Something is wrong when even one after the other they would have been done three times over. */
const TIMEOUT_FACTOR = 3;

/** Runs the loops of `rounds` rounds in a folder that the node sees too; `show` is called after each look. */
export async function runBatch(
  lab: Lab,
  poller: ClusterPoller,
  work: { rounds: number; folder: string; loopCpuMs: number },
  show: (batch: Batch) => void,
  signal: AbortSignal,
): Promise<Batch> {
  const batch: Batch = { loops: [], view: undefined, elapsedMs: 0 };
  const shell = startShell(lab, work.rounds, work.folder);
  const monitor = monitorShell(shell, batch);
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
    shell.kill('SIGKILL'); // what it started ends with the lab
  }
  if (batch.loops.length < LOOPS || batch.loops.some((loop) => loop.status === undefined)) {
    throw new LabRefusal(refusal('demo-shell-failed', { stderr: monitor.stderr() }));
  }
  batch.elapsedMs = (monitor.finishedMs ?? performance.now()) - monitor.startedMs;
  return batch;
}

function startShell(lab: Lab, rounds: number, folder: string): ChildProcess {
  const name = lab.nodes[0]?.name ?? '';
  const args = enterArguments(lab, name, ['sh', '-c', launchScript(rounds)], folder);
  return spawn(treeFile('native/build/krg-lab-enter'), args, {
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
}

interface ShellMonitor {
  /** When the shell had started its first loop, on performance.now's clock. */
  startedMs: number;
  finishedMs: number | undefined;
  readonly ended: () => boolean;
  readonly stderr: () => string;
}

// Takes down what the shell says, the moment it says it.
function monitorShell(shell: ChildProcess, batch: Batch): ShellMonitor {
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
    for (const line of lines) parseLine(batch, line);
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

function parseLine(batch: Batch, line: string): void {
  const [keyword, number, value] = line.split(' ');
  if (keyword === 'pid') {
    batch.loops.push({
      number: Number(number),
      pid: Number(value),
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
