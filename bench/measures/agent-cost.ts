// What the agent of a node costs over some seconds.
import { setTimeout as sleep } from 'node:timers/promises';
import type { BenchLab } from './lab';

export interface AgentCost {
  readonly cpuPercent: number;
  readonly rssMb: number;
  /** What of that is no file's. */
  readonly ownMb: number;
  /** Bytes a second over the node's interface, headers included; nobody else of the node talks. */
  readonly sentPerS: number;
  readonly receivedPerS: number;
}

// Only the agent is a child of the node's first process with that command line.
const AGENT_PID = '$(pgrep -P 1 -f agent/main.js)';

// Time on a CPU of all its threads, in ns, resident and anonymous KiB, and what the interface has received and
// sent.
const SAMPLE_SCRIPT = String.raw`cat /proc/$p/task/*/schedstat | awk '{ns += $1} END {printf "%.0f ", ns}'
awk '/^(VmRSS|RssAnon)/ {printf "%d ", $2}' /proc/$p/status
sed -n "s/^ *eth0: *//p" /proc/net/dev | awk '{print $1, $9}'`;

/** The agent of n1 over `seconds`. */
export function measureAgentCost(lab: BenchLab, seconds: number): Promise<AgentCost> {
  return measureProcessCost(lab, 'n1', AGENT_PID, seconds);
}

/** The same of any process; `pid` is a word for the shell. */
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
