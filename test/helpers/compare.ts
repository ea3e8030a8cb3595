// Runs one script twice in a lab: left alone, and with its `hop PID NODE` lines moving processes. What it
// prints must be the same.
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
 * Runs the script of bash in a node. In it `hop PID NODE...` moves, from node to node; a refused move ends it
 * with 99 and the tool's sentence. `until_file FILE` waits for a file that is not empty.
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
