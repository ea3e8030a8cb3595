// Benchmark: the bytes sent to migrate a process whose memory is mostly zero pages, as a fraction of its RSS.
// The baseline is the size of plain CRIU's images.
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { migrateAlternating, repeatUntil } from './migrations';
import { criuCommandOf, imageBytes } from '../peers/plain-criu';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

const SIZE_MIB = 256;
const NON_ZERO_PAGE_INTERVAL = 64; // one page in 64 is non-zero: 4 MiB of 256 MiB
const MAX_RATIO = 0.05;
// Prints the bytes sent by the node's interface. Reads /proc/net/dev, because /sys shows the interfaces of
// the machine, not those of the lab node.
const SENT_BYTES_SCRIPT = `sed -n 's/^ *eth0: *//p' /proc/net/dev | awk '{print $9}'`;

/** The result row with its target, before the value is measured. */
export const sparseTargetRow: Row = {
  what: `ratio of bytes sent to resident bytes, one page in ${NON_ZERO_PAGE_INTERVAL} not zero`,
  unit: '',
  target: { kind: 'below', value: MAX_RATIO },
};

interface Round {
  readonly resident: number;
  readonly sent: number;
  readonly plain: number;
}

// Each round uses a fresh fixture, because a process may have fewer resident pages after a migration.
async function runRound(lab: BenchLab, program: string, criu: string): Promise<Round> {
  const fixture = await DowntimeFixture.start(lab, program, {
    sizeMib: SIZE_MIB,
    nonZeroPageInterval: NON_ZERO_PAGE_INTERVAL,
  });
  const resident = await fixture.residentBytes();
  const plain = await imageBytes(lab, criu, fixture.pid);
  const before = Number(await lab.shell('n1', SENT_BYTES_SCRIPT));
  await migrateAlternating(lab, fixture.pid, 0);
  const sent = Number(await lab.shell('n1', SENT_BYTES_SCRIPT)) - before;
  await fixture.kill();
  return { resident, sent, plain };
}

/**
 * Counts all bytes that leave n1's network interface during the migration, including control messages and
 * gossip.
 */
export async function benchSparse(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const rounds = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const [program, criu] = [lab.compile('gap'), await criuCommandOf(lab, 'n1')];
    return repeatUntil(endMs, () => runRound(lab, program, criu));
  });
  const mib = (metric: (round: Round) => number): string =>
    formatSpread(spreadOf(rounds.map((round) => metric(round) / 2 ** 20)), true);
  const residentRatios = (metric: (round: Round) => number): number[] =>
    rounds.map((round) => metric(round) / round.resident);
  const row: Row = {
    ...sparseTargetRow,
    value: spreadOf(residentRatios((round) => round.sent)),
    peers: [{ name: 'images of plain CRIU', value: spreadOf(residentRatios((round) => round.plain)) }],
  };
  publish(
    'sparse',
    [
      runConditions,
      formatTable(
        [`${SIZE_MIB} MiB, of which one page in ${NON_ZERO_PAGE_INTERVAL} is not zero`, 'MiB'],
        [
          ['resident', mib((round) => round.resident)],
          ['sent over the network by n1', mib((round) => round.sent)],
          ['images of plain criu dump', mib((round) => round.plain)],
        ],
      ),
    ].join('\n\n'),
    [row],
  );
}
