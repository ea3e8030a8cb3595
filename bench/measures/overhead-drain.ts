// Part of the `overhead` benchmark: the time to drain a node, that is, to migrate many small processes off
// the node. The baseline is a plain CRIU dump and restore of the same number of processes, one after another.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { timeCommand } from './start-times';
import { pollUntil, type BenchLab } from './lab';
import { criuCommandOf, dumpAndRestoreScript } from '../peers/plain-criu';

const COUNT = 50;
const SETTLE_MS = 1000; // time for each process to execute its command after writing its PID

/** The duration of each method, in seconds. */
export type DrainTimes = Readonly<Record<'expel' | 'migrate' | 'plain', number>>;

async function startSleepers(lab: BenchLab, command: string): Promise<number[]> {
  const file = join(lab.directory, 'sleepers');
  await lab.shell(
    'n1',
    `: > ${file}; for i in $(seq ${COUNT}); do setsid -f sh -c 'echo $$ >> ${file}; exec ${command}' </dev/null >/dev/null 2>&1; done`,
  );
  return pollUntil(() => {
    const pids = readFileSync(file, 'latin1').trim().split('\n').map(Number);
    return pids.length === COUNT ? pids : undefined;
  });
}

// Starts COUNT processes that run `command`, and returns the seconds that `script` takes. Rejects unless all
// of the processes run on `node` afterwards.
async function timeDrain(
  lab: BenchLab,
  node: string,
  command: string,
  script: (pids: readonly number[]) => string,
): Promise<number> {
  const pids = await startSleepers(lab, command);
  await sleep(SETTLE_MS);
  const [ms = NaN] = await timeCommand(lab, lab.compile('spawn'), ['bash', '-c', script(pids)]);
  const nodes = await lab.exec('n1', ['krgps', '--no-headers', '-o', 'node', '-p', pids.join(',')]);
  const arrived = nodes.split('\n').filter((line) => line.trim() === node).length;
  if (arrived !== COUNT) throw new Error(`only ${arrived} of ${COUNT} arrived`);
  await lab.shell(
    'n1',
    `kill ${pids.join(' ')}; for pid in ${pids.join(' ')}; do while [ -e /proc/$pid ]; do sleep 0.05; done; done`,
  );
  return ms / 1000;
}

/** Times three methods: `krgadm nodes expel`, one `migrate` command per process, and plain CRIU. */
export async function measureDrainTimes(lab: BenchLab): Promise<DrainTimes> {
  const criu = await criuCommandOf(lab, 'n1');
  const migratableCommand = 'krgrun sleep 10000'; // krgrun permits automatic migration
  return {
    expel: await timeDrain(lab, 'n2', migratableCommand, () => 'krgadm nodes expel'),
    migrate: await timeDrain(
      lab,
      'n2',
      migratableCommand,
      (pids) => `for pid in ${pids.join(' ')}; do migrate $pid n2; done`,
    ),
    plain: await timeDrain(lab, 'n1', 'sleep 10000', (pids) => dumpAndRestoreScript(criu, pids)),
  };
}
