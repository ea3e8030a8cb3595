// Samples where the copies of each job are and when they run. A workload counts its turns at a fixed address
// (see workloads.py), and this module reads the count from outside, so a copy is seen even in a partition.
import { open } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { readFileOrEmpty } from '../helpers/migration';
import type { Activity } from './checks';
import type { Inspector } from './inspect';
import { NODES } from './plan';

const HEARTBEAT_ADDRESS = 0x1000000000;
const SAMPLE_INTERVAL_MS = 300;

interface Copy {
  readonly job: number;
  readonly node: string;
  turns: bigint;
  /** A time before the latest sample. */
  sampledMs: number;
  changes: number;
  activity?: Activity;
}

async function readHeartbeat(pid: number): Promise<{ job: number; turns: bigint } | undefined> {
  const file = await open(`/proc/${pid}/mem`).catch(() => undefined);
  try {
    const read = await file?.read(Buffer.alloc(16), 0, 16, HEARTBEAT_ADDRESS);
    if (read?.bytesRead !== 16) return undefined;
    return { job: Number(read.buffer.readBigUInt64LE(0)), turns: read.buffer.readBigUInt64LE(8) };
  } catch {
    return undefined; // not a workload, or the page has not arrived yet
  } finally {
    await file?.close();
  }
}

/** Samples from construction until `stop`. */
export class CopyMonitor {
  readonly #copies = new Map<string, Copy>();
  /** For each PID in the lab, the nodes on which the process was a guest since `forgetVisits`. */
  readonly #visits = new Map<number, Set<string>>();
  readonly #sampling: Promise<void>;
  #isStopped = false;

  constructor(private readonly inspector: Inspector) {
    this.#sampling = this.#sampleUntilStopped();
  }

  activityOf(job: number): Activity[] {
    return [...this.#copies.values()].flatMap((copy) => (copy.job === job ? (copy.activity ?? []) : []));
  }

  visitedNodes(pid: number): string[] {
    return [...(this.#visits.get(pid) ?? [])];
  }

  forgetVisits(): void {
    this.#visits.clear();
    for (const node of NODES) this.#recordVisits(node, this.inspector.cgroups(node));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#sampling;
  }

  async #sampleUntilStopped(): Promise<void> {
    while (!this.#isStopped) {
      for (const node of NODES) {
        const cgroups = this.inspector.cgroups(node);
        this.#recordVisits(node, cgroups);
        for (const pid of this.inspector.pids(node, cgroups))
          if (readFileOrEmpty(`/proc/${pid}/comm`) === 'python3\n') await this.#sample(node, pid);
      }
      await sleep(SAMPLE_INTERVAL_MS);
    }
  }

  #recordVisits(node: string, cgroups: readonly string[]): void {
    for (const path of cgroups) {
      const pid = Number(/^\/krg\/guests\/(\d+)\.\d+$/.exec(path)?.[1]);
      if (pid > 0) this.#visits.set(pid, new Set([...this.visitedNodes(pid), node]));
    }
  }

  async #sample(node: string, pid: number): Promise<void> {
    const sampledMs = performance.now();
    const heartbeat = await readHeartbeat(pid);
    if (heartbeat === undefined || heartbeat.turns === 0n) return;
    const key = `${heartbeat.job} ${pid}`;
    const copy = this.#copies.get(key) ?? { ...heartbeat, node, sampledMs, changes: 0 };
    this.#copies.set(key, copy);
    // The first change proves nothing, because a restore can replace a pre-copied page with a newer version.
    if (heartbeat.turns !== copy.turns && (copy.changes += 1) > 1)
      copy.activity = { node, firstMs: copy.activity?.firstMs ?? performance.now(), lastMs: copy.sampledMs };
    copy.turns = heartbeat.turns;
    copy.sampledMs = sampledMs;
  }
}
