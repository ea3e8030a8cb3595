// Checks that migration is transparent to a shell script. The script runs twice in a lab (a virtual test
// cluster): once undisturbed, and once while its descendants are migrated at random. The test then compares
// the two outputs.
import { mkdirSync } from 'node:fs';
import type { Lab } from './lab';

// A Python program with the arguments SEED DIRECTORY PROGRAM [ARG...]. While PROGRAM runs, three threads
// migrate random descendants of PROGRAM to random nodes. At the end, the driver prints the number of
// migrations and the distinct refusal messages to stderr.
const MIGRATION_DRIVER = `
import os, random, subprocess, sys, threading, time
child = subprocess.Popen(sys.argv[3:], cwd=sys.argv[2], stderr=subprocess.STDOUT)
def below(root):
    parents = {}
    for name in os.listdir("/proc"):
        try: parents.setdefault(int(open("/proc/%s/stat" % name).read().rsplit(")", 1)[1].split()[1]), []).append(int(name))
        except (OSError, ValueError, IndexError): pass
    found, queue = [], [root]
    while queue: queue += (children := parents.get(queue.pop(), [])); found += children
    return found
moves, refusals = [], set()
def mover(seed):
    choice = random.Random(seed).choice
    while child.poll() is None:
        pids = below(child.pid)
        if not pids: time.sleep(0.01); continue
        done = subprocess.run(["migrate", str(choice(pids)), choice(["n1", "n2", "n3"])], capture_output=True, text=True)
        if done.returncode: refusals.add(done.stderr.strip().replace("\\n", " ").removeprefix("migrate: "))
        else: moves.append(1)
        time.sleep(0.2) # let the processes make progress between migrations
movers = [threading.Thread(target=mover, args=(int(sys.argv[1]) * 10 + n,)) for n in range(3)]
for one in movers: one.start()
for one in movers: one.join()
print(len(moves), file=sys.stderr)
for line in sorted(refusals): print(line, file=sys.stderr)
sys.exit(child.returncode)`;

export interface RunOutput {
  readonly code: number | null;
  /** The script's stdout and stderr, combined. */
  readonly text: string;
}

export interface RunComparison {
  readonly baseline: RunOutput;
  readonly migrated: RunOutput;
  /** The number of successful migrations. */
  readonly migrationCount: number;
  readonly refusals: readonly string[];
}

/**
 * Runs a bash script on n1 with and without migrations, concurrently. Each run has its own working directory
 * under `directory`.
 */
export async function runWithAndWithoutMigrations(
  lab: Lab,
  directory: string,
  script: string,
  seed = 1,
): Promise<RunComparison> {
  const run = (name: string, argv: readonly string[]): ReturnType<Lab['exec']> => {
    mkdirSync(`${directory}/${name}`, { recursive: true });
    return lab.exec('n1', argv, { timeoutMs: 100_000 });
  };
  const [baseline, migrated] = await Promise.all([
    run('undisturbed', ['bash', '-c', `cd ${directory}/undisturbed; exec bash -c "$0" 2>&1`, script]),
    run('moved', [
      '/usr/bin/python3',
      '-c',
      MIGRATION_DRIVER,
      String(seed),
      `${directory}/moved`,
      'bash',
      '-c',
      script,
    ]),
  ]);
  const [migrationCount = '', ...refusals] = migrated.stderr.trim().split('\n');
  return {
    baseline: { code: baseline.code, text: baseline.stdout },
    migrated: { code: migrated.code, text: migrated.stdout },
    migrationCount: Number(migrationCount),
    refusals,
  };
}
