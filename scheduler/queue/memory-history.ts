// Remembers the memory use of finished jobs, from which the queue estimates the memory of the next run.
import type { MemoryProfile } from './types';

/** More runs make it less likely that a rare, large run is forgotten, and keep an outlier in effect for longer. */
const REMEMBERED_RUNS = 32;
const MAX_PROGRAMS = 4096;

/** Returns the highest peak and the longest plateau of several runs, or zeros if there is no run. */
export function worstOf(profiles: readonly MemoryProfile[]): MemoryProfile {
  return {
    peakBytes: Math.max(0, ...profiles.map(({ peakBytes }) => peakBytes)),
    plateauMs: Math.max(0, ...profiles.map(({ plateauMs }) => plateauMs)),
  };
}

/** The recent runs of each program. A program is one command name of one user. */
export class MemoryHistory {
  private readonly programs = new Map<string, { runs: readonly MemoryProfile[]; worst: MemoryProfile }>();

  /** Returns the worst case of the recent runs, or undefined if no run has finished. */
  profileOf(program: string): MemoryProfile | undefined {
    return this.programs.get(program)?.worst;
  }

  record(program: string, run: MemoryProfile): void {
    const runs = [...(this.programs.get(program)?.runs ?? []), run].slice(-REMEMBERED_RUNS);
    this.programs.delete(program); // reinserting keeps the least recently used program first
    this.programs.set(program, { runs, worst: worstOf(runs) });
    const [oldest = ''] = this.programs.keys();
    if (this.programs.size > MAX_PROGRAMS) this.programs.delete(oldest);
  }
}
