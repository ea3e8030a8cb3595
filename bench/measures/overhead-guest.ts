// Part of the `overhead` benchmark: the CPU speed of a guest (a migrated process). A process migrated to n2
// and a process started on n2 take turns running the same work.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { spreadOf, type Spread } from '../report/format';
import { pollUntil, type BenchLab } from './lab';

const CALIBRATION_ROUNDS = 100_000_000;
const BATCH_MS = 1500; // much longer than a kernel scheduler tick
const BATCH_COUNT = 7;

class Worker {
  private constructor(
    readonly pid: number,
    private readonly file: string,
  ) {}

  static async start(lab: BenchLab, node: string, name: string, rounds: number): Promise<Worker> {
    const file = join(lab.directory, name);
    const pid = await lab.shell(
      node,
      `setsid -f sh -c 'echo $$ > ${file}.pid; exec ${join(lab.directory, 'work')} ${file} ${rounds}' </dev/null >/dev/null 2>&1
until [ -s ${file}.pid ]; do sleep 0.01; done; cat ${file}.pid`,
    );
    return new Worker(Number(pid), file);
  }

  /** Makes the worker run one batch, and returns the batch's duration in milliseconds. */
  async runBatch(): Promise<number> {
    const before = this.times().length;
    writeFileSync(this.file, '');
    return pollUntil(() => this.times()[before]);
  }

  private times(): number[] {
    const path = `${this.file}.times`;
    return existsSync(path)
      ? readFileSync(path, 'latin1')
          .split('\n')
          .slice(0, -1)
          .map((line) => Number(line) / 1e6)
      : [];
  }
}

/**
 * Returns the batch durations in milliseconds of the local and the migrated worker, and the ratio
 * local/migrated for each pair of batches.
 */
export async function measureGuestSpeed(
  lab: BenchLab,
): Promise<{ local: Spread; migrated: Spread; ratio: Spread }> {
  lab.compile('work');
  const trial = await (await Worker.start(lab, 'n2', 'trial', CALIBRATION_ROUNDS)).runBatch();
  const rounds = Math.round((CALIBRATION_ROUNDS * BATCH_MS) / trial);
  const local = await Worker.start(lab, 'n2', 'native', rounds);
  const migrated = await Worker.start(lab, 'n1', 'moved', rounds);
  await lab.exec('n1', ['migrate', String(migrated.pid), 'n2']);
  const pairs: { local: number; migrated: number }[] = [];
  for (let batch = 0; batch < BATCH_COUNT; batch++)
    pairs.push({ local: await local.runBatch(), migrated: await migrated.runBatch() });
  return {
    local: spreadOf(pairs.map((pair) => pair.local)),
    migrated: spreadOf(pairs.map((pair) => pair.migrated)),
    ratio: spreadOf(pairs.map((pair) => pair.local / pair.migrated)),
  };
}
