// What programs away pay for having their home's files: the same work on n1, whose disk it is, and on n2, which has
// another; without a wire between them and with one. And how much longer they stand still in a move.
import { shown, spreadOf, table } from '../report/figures';
import { conditions, publish } from '../report/results';
import { more, type Row, type Target } from '../report/rows';
import { BenchLab, until, victimPath } from './lab';
import { repeat } from './moves';

const PLACE = '/root/home-files';
const MANY = 100_000;
const WIRE_MS = 0.2; // there and back
const NEW_ROOM = 'Each time in a new room, which has nothing of these files yet.';
/** Otherwise a room stays for a minute after its last program. */
const KEEP_NOTHING =
  "sed -i 's/^keep_s.*/keep_s = 0/' /run/krg/krg.toml; kill -HUP $(pgrep -P 1 -f agent/main.js)";
const NO_WIRE = 'not measured: this kernel has no netem';
const WORK_SHARE = 0.7; // of the time; the rest is for moves

interface Work {
  readonly name: string;
  readonly what: string;
  readonly unit: string;
  /** Without a wire. */
  readonly target?: Target;
}

const works: readonly Work[] = [
  { name: 'append', what: 'a line appended', unit: 'ms', target: { kind: 'at most', value: 0.1 } },
  { name: 'write', what: '256 MiB written', unit: 'MB/s', target: { kind: 'at least', value: 200 } },
  { name: 'read', what: '256 MiB read', unit: 'MB/s', target: { kind: 'at least', value: 300 } },
  { name: 'small', what: '100 small files written', unit: 'ms' },
  { name: 'load', what: 'python with ssl, json and asyncio', unit: 'ms' },
  { name: 'compile', what: 'gcc, 21 small files', unit: 'ms' },
  { name: 'list', what: `ls -l of ${MANY} files`, unit: 'ms' },
];

type Figures = ReadonlyMap<string, number>;

async function work(lab: BenchLab, away: boolean): Promise<Figures> {
  const words = ['python3', victimPath('files.py'), ...works.map(({ name }) => name)].join(' ');
  const text = await lab.shell('n1', `cd ${PLACE}; ${away ? 'krgrun --node n2 ' : ''}${words}`);
  return new Map(
    text
      .trim()
      .split('\n')
      .map((line) => line.split(' '))
      .map(([name = '', value]) => [name, Number(value)]),
  );
}

/** False: this kernel has no netem. */
async function layWire(lab: BenchLab): Promise<boolean> {
  const delay = `tc qdisc replace dev eth0 root netem delay ${WIRE_MS / 2}ms 2>&1 || true`;
  return (await lab.shell('n1', delay)) + (await lab.shell('n2', delay)) === '';
}

async function takeWire(lab: BenchLab): Promise<void> {
  for (const node of ['n1', 'n2']) await lab.shell(node, 'tc qdisc del dev eth0 root');
}

interface Round {
  readonly home: Figures;
  readonly away: Figures;
  /** Undefined: there is no wire. */
  readonly far: Figures | undefined;
}

async function measureWork(endMs: number): Promise<Round[]> {
  return BenchLab.with(['--disks', 'own', '--balance', 'off'], async (lab) => {
    await lab.shell('n1', KEEP_NOTHING);
    await lab.shell('n1', `mkdir -p ${PLACE}/many; cd ${PLACE}/many; seq ${MANY} | xargs touch`);
    return repeat(endMs, async () => {
      const home = await work(lab, false);
      const away = await work(lab, true);
      const hasWire = await layWire(lab);
      const far = hasWire ? await work(lab, true) : undefined;
      if (hasWire) await takeWire(lab);
      return { home, away, far };
    });
  });
}

/** For how long python stood still in each move from home to n2, in ms. */
async function measureGaps(disks: 'own' | 'shared', endMs: number): Promise<number[]> {
  return BenchLab.with(['--disks', disks, '--balance', 'off'], async (lab) => {
    const read = async (): Promise<number[]> =>
      (await lab.shell('n1', `cat ${PLACE}/holes 2>/dev/null || true`))
        .split('\n')
        .filter(Boolean)
        .map(Number);
    await lab.shell(
      'n1',
      `mkdir -p ${PLACE}; cd ${PLACE}; rm -f holes; setsid -f python3 ${victimPath('holes.py')} </dev/null >/dev/null 2>&1`,
    );
    const [pid = 0] = await until(async () => ((await read()).length > 0 ? read() : undefined));
    const gaps = await repeat(endMs, async () => {
      const before = (await read()).length;
      await lab.exec('n1', ['migrate', String(pid), 'n2']);
      await lab.shell('n1', 'sleep 0.5');
      const gap = Math.max(...(await read()).slice(before));
      await lab.exec('n1', ['migrate', String(pid), 'home']);
      await lab.shell('n1', 'sleep 0.5');
      return gap;
    });
    await lab.shell('n1', `kill -9 ${pid}`);
    return gaps;
  });
}

const pick = (all: readonly (Figures | undefined)[], name: string): number[] =>
  all.flatMap((one) => one?.get(name) ?? []);

/** Two labs after each other: one whose nodes have disks of their own, one whose nodes share one. */
export async function benchHomeFiles(budgetMs: number): Promise<void> {
  const where = conditions();
  const startMs = performance.now();
  const rounds = await measureWork(startMs + budgetMs * WORK_SHARE);
  const own = await measureGaps('own', startMs + (budgetMs * (1 + WORK_SHARE)) / 2);
  const shared = await measureGaps('shared', startMs + budgetMs);
  const [homes, aways, fars] = (['home', 'away', 'far'] as const).map((place) =>
    rounds.map((round) => round[place]),
  ) as [Figures[], Figures[], Array<Figures | undefined>];
  const lines = works.map(({ name, what, unit }) => [
    `${what}, ${unit}`,
    ...[homes, aways, fars].map((all) => shown(spreadOf(pick(all, name)))),
  ]);
  const rows: Row[] = works.map(({ name, what, unit, target }) => ({
    what: `away, with its home's files: ${what}`,
    unit,
    value: spreadOf(pick(aways, name)),
    target,
    peers: [
      { name: 'at home', value: spreadOf(pick(homes, name)) },
      { name: `${WIRE_MS} ms of wire`, value: spreadOf(pick(fars, name)), why: NO_WIRE },
    ],
  }));
  const sharedGap = spreadOf(shared);
  rows.push({
    what: 'gap of python with ssl and asyncio, own disks more than a shared one',
    unit: 'ms',
    value: spreadOf(own.map((ms) => ms - sharedGap.median)),
    target: { kind: 'at most', value: 15 },
    peers: [{ name: 'a shared disk, in all', value: sharedGap }],
  });
  const gaps = table(
    ['python with ssl and asyncio stood still in a move, ms', ''],
    [
      ['each node with a disk of its own', shown(spreadOf(own))],
      ['one disk for both', shown(sharedGap)],
      ['more (medians)', more(spreadOf(own).median - sharedGap.median)],
    ],
  );
  const head = ['', 'at home', 'away', `away, ${WIRE_MS} ms of wire there and back`];
  publish('home-files', [where, NEW_ROOM, table(head, lines), gaps].join('\n\n'), rows);
}
