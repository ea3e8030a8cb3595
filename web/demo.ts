// The cluster behind `krgview --demo`: three nodes on this machine, with four CPU-bound programs that all
// start on the first node.
import { withDemoCluster } from '../lab/demo/demo-cluster';

const NODES = 3;
const PROGRAMS = 4;
const ENDLESS_ROUNDS = 1e12;

/**
 * Starts the demo cluster, calls `callback` with the path of an agent's socket, and then stops the cluster.
 * Automatic load balancing is initially off.
 *
 * @param print receives the line that says what is missing, if the cluster has to be rootless
 */
export async function withDemo<T>(
  print: (line: string) => void,
  signal: AbortSignal,
  callback: (socket: string) => Promise<T>,
): Promise<T> {
  const options = { name: `view${process.pid}`, nodes: NODES, shares: [], print };
  return withDemoCluster(options, signal, ({ loop, socket, startShell }) => {
    const start = `${loop.command(ENDLESS_ROUNDS)} >/dev/null &`;
    const shell = startShell([loop.prelude, ...Array<string>(PROGRAMS).fill(start), 'wait'].join('\n'), '/');
    shell.stderr?.on('data', (text: Buffer) => signal.aborted || process.stderr.write(text));
    return callback(socket);
  });
}
