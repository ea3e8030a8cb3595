// Benchmark of the stream relay, which connects a migrated process to its pipes and terminal on the home
// node. Measures throughput and round-trip latency through a migrated `cat`. The baselines are `ssh NODE
// cat`, a TLS echo socket, and a local `cat`.
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { BenchLab, pollUntil } from './lab';
import { describeConditions, publish } from '../report/results';
import { ROUNDS, type Row } from '../report/rows';
import { startSsh, type SshPeer } from '../peers/ssh-peer';

const BYTES = 1 << 28;
const LINES = 200; // lines per latency measurement
const BUDGET_MS = 150_000; // no new round starts after this time
const ADDRESS = '10.77.0.2';
const PORT = 7999;
const SSH_PORT = 7922;
const PEER = join(__dirname, '../peers/tls-peer.js');
const CAT = ['cat'];
const THROUGH_TLS = [process.execPath, PEER, 'through', ADDRESS, String(PORT)];

type Prepare = (pid: number) => Promise<void>;
const skipMigration: Prepare = async () => undefined;

// Pipes BYTES bytes through `command`. Returns MB/s, timed from the first byte written to the last byte read.
async function measureThroughput(
  lab: BenchLab,
  command: readonly string[],
  prepare: Prepare,
): Promise<number> {
  const directory = mkdtempSync(join(lab.directory, 'carry-'));
  const read = (name: string): number | undefined =>
    existsSync(join(directory, name))
      ? Number(readFileSync(join(directory, name), 'utf8')) || undefined
      : undefined;
  const feeder = `(until [ -e ${directory}/go ]; do sleep 0.02; done; date +%s%N > ${directory}/start; exec head -c ${BYTES} /dev/zero)`;
  const ended = lab.shell(
    'n1',
    `${feeder} | sh -c 'echo $$ > ${directory}/pid; exec "$@"' sh ${command.join(' ')} | (wc -c > ${directory}/bytes; date +%s%N > ${directory}/end)`,
  );
  ended.catch(() => undefined); // the `await ended` below reports a failure
  await prepare(await pollUntil(() => read('pid')));
  writeFileSync(join(directory, 'go'), '');
  await ended;
  if (read('bytes') !== BYTES)
    throw new Error(`${String(read('bytes'))} bytes of ${BYTES} came through ${command.join(' ')}`);
  return BYTES / 1e6 / (((read('end') ?? NaN) - (read('start') ?? NaN)) / 1e9);
}

// Sends LINES lines through `command`, and returns the median round-trip time in milliseconds.
async function measureLatency(
  lab: BenchLab,
  kind: 'pipe' | 'tty',
  command: readonly string[],
  prepare: Prepare,
): Promise<number> {
  const child = lab.spawn('n1', [join(lab.directory, 'echo'), String(LINES), kind, ...command]);
  let text = '';
  child.stdout?.setEncoding('latin1').on('data', (chunk: string) => (text += chunk));
  const ended = new Promise((resolve) => child.once('close', resolve));
  await prepare(await pollUntil(() => Number(/^(\d+)\n/.exec(text)?.[1]) || undefined));
  child.stdin?.end('\n');
  await ended;
  const times = text
    .trim()
    .split('\n')
    .slice(1)
    .map((line) => Number(line) / 1e6);
  if (times.length !== LINES)
    throw new Error(`${times.length} of ${LINES} lines came back through ${command.join(' ')}`);
  return spreadOf(times).median;
}

// One way to carry data from the writer to the reader, and the samples measured for that way.
interface Transport {
  readonly name: string;
  readonly command: readonly string[];
  readonly terminalCommand?: readonly string[];
  readonly prepare: Prepare;
  readonly throughputs: number[];
  readonly pipeLatencies: number[];
  readonly terminalLatencies: number[];
}

function createTransports(migrate: Prepare, ssh: SshPeer | undefined): Transport[] {
  const transport = (
    name: string,
    command: readonly string[],
    terminalCommand?: readonly string[],
    prepare = skipMigration,
  ): Transport => ({
    name,
    command,
    terminalCommand,
    prepare,
    throughputs: [],
    pipeLatencies: [],
    terminalLatencies: [],
  });
  return [
    transport('cat, migrated to n2', CAT, CAT, migrate),
    ...(ssh === undefined
      ? []
      : [transport('ssh n2 cat', [...ssh.command, ...CAT], [...ssh.terminalCommand, ...CAT])]),
    transport('a TLS socket to n2 and back (Node.js)', THROUGH_TLS),
    transport('local cat', CAT, CAT),
  ];
}

async function runRound(
  lab: BenchLab,
  { command, terminalCommand, prepare, throughputs, pipeLatencies, terminalLatencies }: Transport,
): Promise<void> {
  throughputs.push(await measureThroughput(lab, command, prepare));
  pipeLatencies.push(await measureLatency(lab, 'pipe', command, prepare));
  if (terminalCommand !== undefined)
    terminalLatencies.push(await measureLatency(lab, 'tty', terminalCommand, prepare));
}

async function runRounds(lab: BenchLab, all: readonly Transport[]): Promise<number[]> {
  const oneWay: number[] = [];
  for (
    const endMs = performance.now() + BUDGET_MS;
    oneWay.length < ROUNDS && (oneWay.length === 0 || performance.now() < endMs);
  ) {
    for (const transport of all) await runRound(lab, transport);
    oneWay.push(
      Number(await lab.exec('n1', [process.execPath, PEER, 'send', ADDRESS, String(PORT), String(BYTES)])),
    );
  }
  return oneWay;
}

// Builds a result row. The first transport (the migrated cat) supplies the value, and the other transports
// are the baselines.
function row(
  what: string,
  unit: string,
  target: Row['target'],
  [migrated, ...peers]: readonly Transport[],
  samplesOf: (transport: Transport) => number[],
): Row {
  const baselines = peers
    .filter((transport) => samplesOf(transport).length > 0)
    .map((transport) => ({ name: transport.name, value: spreadOf(samplesOf(transport)) }));
  return {
    what,
    unit,
    target,
    value: spreadOf(migrated === undefined ? [] : samplesOf(migrated)),
    peers: baselines,
  };
}

async function measure(lab: BenchLab): Promise<{ text: string; rows: Row[] }> {
  lab.compile('echo');
  const server = lab.spawn('n2', [process.execPath, PEER, 'serve', String(PORT)]);
  await new Promise((resolve) => server.stdout?.once('data', resolve));
  const ssh = await startSsh(lab, 'n2', ADDRESS, SSH_PORT);
  const all = createTransports(
    async (pid) => void (await lab.exec('n1', ['migrate', String(pid), 'n2'])),
    ssh,
  );
  const oneWay = await runRounds(lab, all);
  server.kill();
  ssh?.close();
  const text = formatTable(
    [
      'through',
      'throughput for 256 MiB, MB/s',
      'line latency with pipes, ms',
      'line latency with a terminal, ms',
    ],
    [
      ...all.map((transport) => [
        transport.name,
        formatSpread(spreadOf(transport.throughputs), true),
        formatSpread(spreadOf(transport.pipeLatencies)),
        formatSpread(spreadOf(transport.terminalLatencies)),
      ]),
      ['a TLS socket to n2, one way', formatSpread(spreadOf(oneWay), true), '-', '-'],
    ],
  );
  return {
    text,
    rows: [
      row(
        'relayed pipe throughput, 256 MiB through a migrated cat',
        'MB/s',
        { kind: 'at least', value: 400 },
        all,
        (transport) => transport.throughputs,
      ),
      row(
        'line latency through a migrated cat, terminal',
        'ms',
        { kind: 'at most', value: 1 },
        all,
        (transport) => transport.terminalLatencies,
      ),
      row(
        'line latency through a migrated cat, pipes',
        'ms',
        undefined,
        all,
        (transport) => transport.pipeLatencies,
      ),
    ],
  };
}

/** Runs up to ROUNDS rounds, and starts none after BUDGET_MS. Each round measures every transport. */
export async function benchRelay(): Promise<void> {
  const runConditions = describeConditions();
  const { text, rows: compared } = await BenchLab.with(['--balance', 'off'], measure);
  publish(
    'relay',
    `${runConditions}\n\nA writer and a reader on n1 are connected through each of these relays. Values are the median (min-max) over rounds. A round's latency is the median over a line count of ${LINES}.\n\n${text}`,
    compared,
  );
}
