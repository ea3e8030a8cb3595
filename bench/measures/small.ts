// The move of a small program: how long `migrate` takes and for how long the program stands still, on idle
// nodes and on busy ones; beside it plain CRIU.
import { criuOf, plainScript } from '../peers/plain-criu';
import { spreadOf } from '../report/figures';
import { conditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { GapVictim } from './gap-victim';
import { BenchLab } from './lab';
import { timed } from './start-times';

const MEMORY = { sizeMib: 1 };
const MOVES = 20; // even: it ends where it began
const LOOPS_A_NODE = 2;

function aim(what: string, mostMs: number): Row {
  return { what, unit: 'ms', target: { kind: 'at most', value: mostMs } };
}

const COMMAND = aim('migrate of a small program, from Enter to prompt', 250);
const GAP = aim('gap of a small program', 35);
const BUSY_GAP = aim('gap of a small program, busy programs on both nodes', 60);

/** The rows without their figures. */
export const smallAims: readonly Row[] = [COMMAND, GAP, BUSY_GAP];

interface Move {
  readonly commandMs: number;
  readonly gapMs: number;
}

interface Pair {
  readonly krg: Move;
  readonly plain: Move;
}

async function measure(lab: BenchLab): Promise<Pair[]> {
  const [program, spawn, criu] = [lab.compile('gap'), lab.compile('spawn'), await criuOf(lab, 'n1')];
  const move = async (victim: GapVictim, command: readonly string[]): Promise<Move> => {
    let commandMs = NaN;
    const holes = await victim.during(
      async () => void ([commandMs = NaN] = await timed(lab, spawn, command)),
    );
    return { commandMs, gapMs: holes.longestMs };
  };
  const moved = await GapVictim.start(lab, program, MEMORY);
  const still = await GapVictim.start(lab, program, MEMORY);
  const pairs: Pair[] = [];
  for (let round = 0; round < MOVES; round++)
    pairs.push({
      krg: await move(moved, ['migrate', String(moved.pid), round % 2 === 0 ? 'n2' : 'n1']),
      plain: await move(still, ['bash', '-c', plainScript(criu, [still.pid])]),
    });
  await moved.end();
  await still.end();
  return pairs;
}

function row(aimed: Row, pairs: readonly Pair[], figure: keyof Move): Row {
  return {
    ...aimed,
    value: spreadOf(pairs.map(({ krg }) => krg[figure])),
    peers: [{ name: 'plain CRIU', value: spreadOf(pairs.map(({ plain }) => plain[figure])) }],
  };
}

/** Moves and their peer in turns, first on idle nodes. */
export async function benchSmall(): Promise<void> {
  const where = conditions();
  const rows = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const idle = await measure(lab);
    const loop = "setsid -f sh -c 'while :; do :; done' </dev/null >/dev/null 2>&1\n";
    for (const node of ['n1', 'n2']) await lab.shell(node, loop.repeat(LOOPS_A_NODE));
    const busy = await measure(lab);
    return [row(COMMAND, idle, 'commandMs'), row(GAP, idle, 'gapMs'), row(BUSY_GAP, busy, 'gapMs')];
  });
  publish(
    'small',
    `${where}\n\n${MEMORY.sizeMib} MiB, to n2 and back in turns. Busy: ${LOOPS_A_NODE} loops on each node's one CPU.`,
    rows,
  );
}
