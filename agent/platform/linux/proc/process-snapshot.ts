// What the kernel says of a process that is about to become a program; part of proc.ts.
import { readFileSync } from 'node:fs';
import { attempt, readProcLink } from './proc';

/** Texts of /proc/PID; `cwd` without an end such as " (deleted)" taken off. */
export interface ProcessSnapshot {
  readonly stat: string;
  readonly limits: string;
  readonly oomScoreAdj: string;
  readonly cwd: string;
  /** Read last: a process that was its user's alone until then was so before. */
  readonly status: string;
}

/** Undefined when it has ended. */
export function readProcessSnapshot(pid: number): ProcessSnapshot | undefined {
  const read = (name: string): string => readFileSync(`/proc/${pid}/${name}`, 'latin1');
  return attempt(() => ({
    stat: read('stat'),
    limits: read('limits'),
    oomScoreAdj: read('oom_score_adj').trim(),
    cwd: readProcLink(pid, 'cwd') ?? '/',
    status: read('status'),
  }));
}
