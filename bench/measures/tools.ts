// What people type many times a day, from Enter to the prompt: tools that only ask, and programs that krgrun
// begins, each beside what one machine has for it.
import { spreadOf } from '../report/figures';
import { conditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { BenchLab } from './lab';
import { startTimes } from './start-times';

const ANY_PID = 'PID';
const PS = 'ps -e -o pid,comm';

const COMMANDS = [
  { command: 'krgps -o pid,node,comm', mostMs: 20, peer: PS },
  { command: 'krgadm nodes status', mostMs: 20, peer: PS },
  { command: `krgadm why ${ANY_PID}`, mostMs: 20, peer: PS },
  { command: 'krgrun true', mostMs: 15, peer: 'true' },
  { command: 'krgrun --node n2 true', mostMs: 30, peer: 'true' },
] as const;

function aim({ command, mostMs }: (typeof COMMANDS)[number]): Row {
  return { what: command, unit: 'ms', target: { kind: 'at most', value: mostMs } };
}

/** The rows without their figures. */
export const toolsAims: readonly Row[] = COMMANDS.map(aim);

/** All commands and their peers in turns, in a lab of three nodes. */
export async function benchTools(): Promise<void> {
  const where = conditions();
  const lines = [...new Set(COMMANDS.flatMap(({ command, peer }) => [command, peer]))];
  const times = await BenchLab.with(['--balance', 'off', '--nodes', '3'], async (lab) => {
    const pid = await lab.shell('n1', 'krgrun sleep 10000 </dev/null >/dev/null 2>&1 & echo $!');
    return startTimes(
      lab,
      lines.map((line) => line.replace(ANY_PID, pid.trim()).split(' ')),
    );
  });
  const of = (line: (typeof lines)[number]) => spreadOf(times[lines.indexOf(line)] ?? []);
  publish(
    'tools',
    `${where}\n\nThree nodes; from before the fork to after the wait.`,
    COMMANDS.map((one) => ({
      ...aim(one),
      value: of(one.command),
      peers: [{ name: one.peer, value: of(one.peer) }],
    })),
  );
}
