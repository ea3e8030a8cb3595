// Benchmark: the latency of everyday commands, from Enter to the next prompt. Covers query tools such as
// krgps, and programs launched with krgrun. The baselines are plain `ps` and `true`.
import { spreadOf } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { BenchLab } from './lab';
import { measureStartTimes } from './start-times';

const ANY_PID = 'PID';
const PS = 'ps -e -o pid,comm';

const COMMANDS = [
  { command: 'krgps -o pid,node,comm', maxMs: 20, peer: PS },
  { command: 'krgadm nodes status', maxMs: 20, peer: PS },
  { command: `krgadm why ${ANY_PID}`, maxMs: 20, peer: PS },
  { command: 'krgrun true', maxMs: 15, peer: 'true' },
  { command: 'krgrun --node n2 true', maxMs: 30, peer: 'true' },
] as const;

function targetRow({ command, maxMs }: (typeof COMMANDS)[number]): Row {
  return { what: command, unit: 'ms', target: { kind: 'at most', value: maxMs } };
}

/** The result rows with their targets, before values are measured. */
export const toolsTargetRows: readonly Row[] = COMMANDS.map(targetRow);

/** Runs all commands and their baselines in rotation, in a three-node lab. */
export async function benchTools(): Promise<void> {
  const runConditions = describeConditions();
  const lines = [...new Set(COMMANDS.flatMap(({ command, peer }) => [command, peer]))];
  const times = await BenchLab.with(['--balance', 'off', '--nodes', '3'], async (lab) => {
    const pid = await lab.shell('n1', 'krgrun sleep 10000 </dev/null >/dev/null 2>&1 & echo $!');
    return measureStartTimes(
      lab,
      lines.map((line) => line.replace(ANY_PID, pid.trim()).split(' ')),
    );
  });
  const spreadFor = (line: (typeof lines)[number]) => spreadOf(times[lines.indexOf(line)] ?? []);
  publish(
    'tools',
    `${runConditions}\n\nThree nodes. Each command is timed from fork to wait.`,
    COMMANDS.map((entry) => ({
      ...targetRow(entry),
      value: spreadFor(entry.command),
      peers: [{ name: entry.peer, value: spreadFor(entry.peer) }],
    })),
  );
}
