// Checks that migration is transparent to a shell script. The script runs twice in a lab (a virtual test
// cluster): once with its `hop PID NODE` commands doing nothing, and once with those commands migrating
// processes. The test then compares the two outputs.
import type { Lab } from './lab';

const TIMEOUT_MS = 50_000;
const TOOLS = `
set -u
until_file() { while [ ! -s "$1" ]; do sleep 0.02; done; }
hops() { HOP; }
hop() { hops "$@" || exit 99; }
`;

export interface Comparison {
  readonly baseline: string;
  readonly migrated: string;
}

/**
 * Runs a bash script on `node` without and with migrations, and returns each run's output followed by its
 * exit status. The script can call two shell functions:
 * - `hop PID NODE...` migrates the process to each node in turn. If a migration is refused, the script prints
 *   the error of `migrate` and exits with status 99.
 * - `until_file FILE` waits until the file exists and is not empty.
 */
export async function compareWithMigration(lab: Lab, script: string, node = 'n1'): Promise<Comparison> {
  const run = async (hopScript: string): Promise<string> => {
    const result = await lab.exec(node, ['bash', '-c', TOOLS.replace('HOP;', `${hopScript};`) + script], {
      timeoutMs: TIMEOUT_MS,
    });
    return `${result.stdout}${result.stderr}exit ${result.code ?? result.signal}\n`;
  };
  const baseline = await run(':');
  return {
    baseline,
    migrated: await run(
      'local pid=$1 node; shift; for node; do migrate "$pid" "$node" >/dev/null || return 1; done',
    ),
  };
}
