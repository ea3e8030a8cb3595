// Runs a script twice, undisturbed and with its children moved about at random, and returns what each run
// showed.
import { mkdirSync } from 'node:fs';
import type { Lab } from './lab';

// argv: seed, directory, program and arguments. Three at a time move descendants
// of the program to random nodes while it runs; stderr tells how many moves were made, and the refusals.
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
        time.sleep(0.2) # who is moved all the time gets nothing done
movers = [threading.Thread(target=mover, args=(int(sys.argv[1]) * 10 + n,)) for n in range(3)]
for one in movers: one.start()
for one in movers: one.join()
print(len(moves), file=sys.stderr)
for line in sorted(refusals): print(line, file=sys.stderr)
sys.exit(child.returncode)`;

export interface RunOutput {
  readonly code: number | null;
  /** Standard output and standard error of the script. */
  readonly text: string;
}

export interface RunComparison {
  readonly baseline: RunOutput;
  readonly migrated: RunOutput;
  /** How many moves were made, and the refusals there were. */
  readonly migrationCount: number;
  readonly refusals: readonly string[];
}

/** Runs a bash script both ways at once in node n1, each in a directory of its own below `directory`. */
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
