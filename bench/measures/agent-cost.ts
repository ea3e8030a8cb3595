// Measures the CPU, memory and network usage of an agent (krgd), or of any other process in a lab node, over
// a few seconds.
import { setTimeout as sleep } from 'node:timers/promises';
import type { BenchLab } from './lab';

export interface AgentCost {
  readonly cpuPercent: number;
  readonly rssMb: number;
  /** The anonymous (not file-backed) part of the RSS. */
  readonly ownMb: number;
  /**
   * Bytes per second on the node's network interface, including headers. The counts cover the whole node, not
   * only the measured process.
   */
  readonly sentPerS: number;
  readonly receivedPerS: number;
}

// A shell expression for the agent's PID. No other child of the node's PID 1 has this command line.
const AGENT_PID = '$(pgrep -P 1 -x krgd)';

// Prints five numbers for process $p: the CPU time of all threads in ns, the resident KiB, the anonymous KiB,
// and the bytes received and sent by the node's interface.
const SAMPLE_SCRIPT = String.raw`cat /proc/$p/task/*/schedstat | awk '{ns += $1} END {printf "%.0f ", ns}'
awk '/^(VmRSS|RssAnon)/ {printf "%d ", $2}' /proc/$p/status
sed -n "s/^ *eth0: *//p" /proc/net/dev | awk '{print $1, $9}'`;

/** Measures the resource usage of the agent on n1 for `seconds`. */
export function measureAgentCost(lab: BenchLab, seconds: number): Promise<AgentCost> {
  return measureProcessCost(lab, 'n1', AGENT_PID, seconds);
}

/**
 * Measures the resource usage of a process on `node` for `seconds`. `pid` is a number or a shell expression
 * that expands to the PID.
 */
export async function measureProcessCost(
  lab: BenchLab,
  node: string,
  pid: string,
  seconds: number,
): Promise<AgentCost> {
  const sample = async (): Promise<number[]> =>
    (await lab.shell(node, `p=${pid}\n${SAMPLE_SCRIPT}`)).trim().split(' ').map(Number);
  const [before = NaN, , , inBefore = NaN, outBefore = NaN] = await sample();
  const startMs = performance.now();
  await sleep(1000 * seconds);
  const [after = NaN, kib = NaN, anonymousKib = NaN, inAfter = NaN, outAfter = NaN] = await sample();
  const ms = performance.now() - startMs;
  return {
    cpuPercent: (after - before) / 1e4 / ms,
    rssMb: (kib * 1024) / 1e6,
    ownMb: (anonymousKib * 1024) / 1e6,
    sentPerS: (1000 * (outAfter - outBefore)) / ms,
    receivedPerS: (1000 * (inAfter - inBefore)) / ms,
  };
}
