// Remembers the peak memory of finished jobs, from which the queue estimates the memory of the next run.

/** More runs make it less likely that a rare, large run is forgotten, and keep an outlier in effect for longer. */
const REMEMBERED_RUNS = 32;
const MAX_PROGRAMS = 4096;

/** The recent peaks of each program. A program is one command name of one user. */
export class MemoryHistory {
  private readonly peaks = new Map<string, readonly number[]>();

  /** Returns the highest peak of the recent runs in bytes, or undefined if no run has finished. */
  peakOf(program: string): number | undefined {
    const peaks = this.peaks.get(program);
    return peaks && Math.max(...peaks);
  }

  record(program: string, peakBytes: number): void {
    const peaks = [...(this.peaks.get(program) ?? []), peakBytes].slice(-REMEMBERED_RUNS);
    this.peaks.delete(program); // reinserting keeps the least recently used program first
    this.peaks.set(program, peaks);
    const [oldest = ''] = this.peaks.keys();
    if (this.peaks.size > MAX_PROGRAMS) this.peaks.delete(oldest);
  }
}
