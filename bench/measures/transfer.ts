// Benchmark: memory transfer throughput. Times the migration of up to 1 GiB from the request until the source
// has released the memory. The result is relative to the throughput of one bare TLS socket in the same round.
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { DowntimeFixture } from './downtime-fixture';
import { BenchLab } from './lab';
import { TlsLinks } from '../peers/links';
import { migrateAlternating, repeatUntil, warmUpMemory } from './migrations';
import { describeConditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';

const SIZE_MIB = Math.min(1024, Number(process.env['KRG_BENCH_MIB'] ?? Infinity));
const BYTES = SIZE_MIB * 2 ** 20;
const MIN_RATIO = 0.7;

/** The result row with its target, before the value is measured. */
export const transferTargetRow: Row = {
  what: `throughput of migrating ${SIZE_MIB} MiB, relative to one TLS socket`,
  unit: '',
  target: { kind: 'at least', value: MIN_RATIO },
};

interface Round {
  readonly krg: number;
  readonly node: number;
  readonly openssl: number | undefined;
  /** How much of the migrated program's memory the source still holds when `migrate` returns. */
  readonly remainingMib: number;
}

// Returns the total anonymous RSS of all processes on a node.
async function anonymousMib(lab: BenchLab, node: string): Promise<number> {
  return Number(
    await lab.shell(
      node,
      "cat /proc/[0-9]*/status 2>/dev/null | awk '/^RssAnon/ {kib += $2} END {print kib / 1024}'",
    ),
  );
}

async function runRound(
  lab: BenchLab,
  fixture: DowntimeFixture,
  links: TlsLinks,
  round: number,
): Promise<Round> {
  const source = round % 2 === 0 ? 'n1' : 'n2';
  const [node, openssl, before] = [
    await links.node(BYTES),
    await links.openssl(BYTES),
    await anonymousMib(lab, source),
  ];
  const { totalMs } = await migrateAlternating(lab, fixture.pid, round);
  return {
    krg: BYTES / 1e3 / totalMs,
    node,
    openssl,
    remainingMib: SIZE_MIB - (before - (await anonymousMib(lab, source))),
  };
}

function report(rounds: readonly Round[]): { body: string; row: Row } {
  const valuesOf = (metric: (round: Round) => number | undefined): number[] =>
    rounds.map(metric).filter((value) => value !== undefined);
  const [krg, node, openssl] = [
    valuesOf((round) => round.krg),
    valuesOf((round) => round.node),
    valuesOf((round) => round.openssl),
  ];
  const body = [
    formatTable(
      [`${SIZE_MIB} MiB`, 'MB/s'],
      [
        ['krg, from the request until the source releases the memory', formatSpread(spreadOf(krg), true)],
        ['one TLS socket, Node.js', formatSpread(spreadOf(node), true)],
        ['openssl s_client to s_server, AES-128-GCM', formatSpread(spreadOf(openssl), true)],
      ],
    ),
    `The summary row gives the ratio for each round. The ratio to openssl is ${formatSpread(spreadOf(ratios(krg, openssl)))}. After the migration, the source's processes still held ${formatSpread(spreadOf(valuesOf((round) => round.remainingMib)))} MiB (including growth of the agent).`,
  ].join('\n\n');
  const peers = [
    { name: 'krg in MB/s', value: spreadOf(krg) },
    { name: 'TLS socket, Node.js', value: spreadOf(node) },
    { name: 'openssl', value: spreadOf(openssl), why: 'is not installed' },
  ];
  return { body, row: { ...transferTargetRow, value: spreadOf(ratios(krg, node)), peers } };
}

/**
 * Runs the benchmark. Each round measures a Node.js TLS socket, openssl's s_client and s_server, and one
 * migration.
 */
export async function benchTransfer(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  const rounds = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const program = lab.compile('gap');
    await warmUpMemory(lab, program, SIZE_MIB);
    const fixture = await DowntimeFixture.start(lab, program, { sizeMib: SIZE_MIB });
    const links = await TlsLinks.open(lab);
    try {
      return await repeatUntil(endMs, (round) => runRound(lab, fixture, links, round));
    } finally {
      links.close();
    }
  });
  const { body, row } = report(rounds);
  publish('transfer', `${runConditions}\n\n${body}`, [row]);
}
