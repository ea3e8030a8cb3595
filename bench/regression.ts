// Entry point of `npm run bench:regression -- CHECKOUT [SUITE...]`. Compares this build with the build in
// another checkout. Each build has a separate lab. The measurements alternate between the labs, so a change of
// the machine's speed affects both builds. See docs/reference/performance.md.
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Stopwatch } from './compare/stopwatch';
import { UserLab } from './compare/user-lab';
import { fixturePath } from './measures/lab';
import { formatNumber, formatTable, spreadOf } from './report/format';
import { ratios } from './report/rows';

/** The durations of one round in milliseconds, by the name of the measurement. */
type Round = Readonly<Record<string, number>>;

interface Suite {
  readonly rounds: number;
  /** Prepares a lab, and returns the function that measures one round there. */
  readonly prepare: (lab: UserLab) => Promise<() => Promise<Round>>;
}

/** Rounds that only fill the caches and the JIT compiler of the agents. */
const WARM_UP_ROUNDS = 2;
const LISTED_FILES = 5000;
/** The size of the file for which fixtures/files.py reports MB/s. */
const LARGE_FILE_MB = (256 * 2 ** 20) / 1e6;
/**
 * A virtual machine may return its free pages to the hypervisor, and the next use of those pages is slow. Without
 * this step, a large write takes twice as long or not, depending on when the previous round released its cache.
 */
const TOUCH_FREE_MEMORY = `python3 -c 'b"x" * (1536 << 20)'`;
/** The workloads of fixtures/files.py that report milliseconds. */
const FILE_WORKLOADS = {
  load: "Python's `import ssl, json, asyncio`, warm cache",
  compile: 'Compiling 21 small files, warm cache',
  list: `\`ls -l\` of ${LISTED_FILES} files, warm cache`,
  small: 'Writing 100 small files',
  append: 'Appending one line',
};

async function prepareDowntime(lab: UserLab): Promise<() => Promise<Round>> {
  await lab.installFixture('stopwatch');
  const stopwatch = await Stopwatch.start(lab, 1);
  return async () => ({
    'Downtime at 1 MiB, leaving home': await stopwatch.migrateTo('n2'),
    'Downtime at 1 MiB, onward': await stopwatch.migrateTo('n3'),
    'Downtime at 1 MiB, returning home': await stopwatch.migrateTo('n1'),
  });
}

async function installFileWorkloads(lab: UserLab): Promise<void> {
  await lab.shell(`cat >files.py <<'END'\n${readFileSync(fixturePath('files.py'), 'utf8')}END`);
}

async function prepareThroughput(lab: UserLab): Promise<() => Promise<Round>> {
  await installFileWorkloads(lab);
  return async () => {
    await lab.shell(TOUCH_FREE_MEMORY);
    const output = await lab.shell('krgrun --node n2 python3 files.py write read; rm big');
    const [writeMs = NaN, readMs = NaN] = output
      .split('\n')
      .map((line) => (1000 * LARGE_FILE_MB) / Number(line.split(' ')[1]));
    const pipe = await lab.measure('head -c 128M /dev/zero | krgrun --node n2 cat | cat >/dev/null');
    return {
      'Writing 256 MiB': writeMs,
      'Reading 256 MiB': readMs,
      '128 MiB through a remote `cat`': pipe.wallMs,
    };
  };
}

async function prepareFiles(lab: UserLab): Promise<() => Promise<Round>> {
  await installFileWorkloads(lab);
  await lab.shell(`mkdir many; cd many; seq ${LISTED_FILES} | xargs touch`);
  const workloads = Object.entries(FILE_WORKLOADS);
  return async () => {
    const output = await lab.shell(
      `krgrun --node n2 python3 files.py ${workloads.map(([name]) => name).join(' ')}`,
    );
    const lines = output.split('\n');
    return Object.fromEntries(
      workloads.map(([, what], index) => [what, Number(lines[index]?.split(' ')[1])]),
    );
  };
}

const SUITES: Readonly<Record<string, Suite>> = {
  downtime: { rounds: 60, prepare: prepareDowntime },
  throughput: { rounds: 20, prepare: prepareThroughput },
  files: { rounds: 20, prepare: prepareFiles },
};

/** Returns one table row for each measurement of the suite. */
async function compare({ rounds, prepare }: Suite, other: UserLab, own: UserLab): Promise<string[][]> {
  const before = { measure: await prepare(other), samples: [] as Round[] };
  const after = { measure: await prepare(own), samples: [] as Round[] };
  for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
    for (const build of round % 2 === 0 ? [before, after] : [after, before]) {
      const sample = await build.measure();
      if (round >= 0) build.samples.push(sample);
    }
  }
  return Object.keys(before.samples[0] ?? {}).map((what) => {
    const [beforeMs = [], afterMs = []] = [before, after].map(({ samples }) =>
      samples.map((sample) => sample[what] ?? NaN),
    );
    const sorted = ratios(afterMs, beforeMs).sort((left, right) => left - right);
    const quartiles = [0.25, 0.75].map((share) => sorted[Math.floor(share * rounds)]?.toFixed(2));
    return [
      what,
      String(rounds),
      ...[beforeMs, afterMs].map((values) => `${formatNumber(spreadOf(values).median)} ms`),
      spreadOf(sorted).median.toFixed(2),
      quartiles.join(' to '),
    ];
  });
}

/** @returns the exit code: 2 for invalid arguments, otherwise 0 */
async function main([directory, ...names]: readonly string[]): Promise<number> {
  if (directory === undefined || names.some((name) => SUITES[name] === undefined)) {
    process.stderr.write(`Usage: npm run bench:regression -- CHECKOUT [${Object.keys(SUITES).join('|')}]\n`);
    return 2;
  }
  const checkout = resolve(directory);
  if (!existsSync(join(checkout, 'native/build/bin/migrate'))) {
    process.stderr.write(`bench: ${checkout} holds no build of krg. Run "npm run setup" there.\n`);
    return 2;
  }
  // Older builds of the lab cannot add latency.
  const options = { nodes: 3, latencyMs: 0 };
  const rows: string[][] = [];
  await UserLab.with({ ...options, checkout }, (other) =>
    UserLab.with(options, async (own) => {
      for (const [name, suite] of Object.entries(SUITES))
        if (names.length === 0 || names.includes(name)) rows.push(...(await compare(suite, other, own)));
    }),
  );
  process.stdout.write(formatTable(['Measurement', 'Rounds', 'Before', 'After', 'Ratio', 'Quartiles'], rows));
  return 0;
}

main(process.argv.slice(2))
  .then((code) => {
    process.exitCode = code;
  })
  .catch((error: unknown) => {
    process.stderr.write(`bench: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  });
