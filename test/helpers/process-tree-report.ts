// Describes the processes of a command that has timed out, before the test kills them. The report distinguishes
// a blocked process from a busy loop and from a process that got no CPU time.
import { readFileSync } from 'node:fs';

const MAX_PROCESSES = 12;
const NS_PER_S = 1e9;

/**
 * Returns one line for the main thread of `pid` and of each descendant, parents first: the name, the state, the
 * CPU time, and the time spent waiting for a CPU. Avoids `cmdline`, `stat` and `wchan`, because a read of those
 * files can block on a hung process.
 */
export function describeProcessTree(pid: number): string {
  const pids = [String(pid)];
  const lines: string[] = [];
  for (const next of pids) {
    if (lines.length === MAX_PROCESSES) break;
    const state = /^State:\s*(.*)/m.exec(readEntry(next, 'status'))?.[1];
    if (state === undefined) continue;
    const [ran = '?', waited = '?'] = (readEntry(next, 'schedstat').match(/\d+/g) ?? []).map((ns) =>
      (Number(ns) / NS_PER_S).toFixed(1),
    );
    lines.push(
      `${next} ${readEntry(next, 'comm').trim()}: ${state}, ran ${ran} s, waited ${waited} s for a CPU`,
    );
    pids.push(...(readEntry(next, 'children').match(/\d+/g) ?? []));
  }
  return lines.join('\n');
}

function readEntry(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/${name}`, 'utf8');
  } catch {
    return ''; // the process has exited
  }
}
