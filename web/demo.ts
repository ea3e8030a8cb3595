// The cluster behind `krgview --demo`: a lab of three virtual nodes on this machine, with four CPU-bound
// programs that all start on the first node.
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { enterArguments } from '../lab/exec';
import { labFolder, treeFile } from '../lab/layout';
import { requireRoot } from '../lab/machine';
import { startLab } from '../lab/start';
import { socketOf, type Lab } from '../lab/state';
import { stopLab } from '../lab/stop';

const NODES = 3;
const PROGRAMS = "krgcapset -d +CAN_MIGRATE; for i in 1 2 3 4; do setsid awk 'BEGIN { for (;;) i++ }' & done";

/**
 * Starts the demo cluster, calls `callback` with the path of an agent's socket, and then stops the cluster.
 * Automatic load balancing is initially off. Requires root.
 */
export async function withDemo<T>(signal: AbortSignal, callback: (socket: string) => Promise<T>): Promise<T> {
  requireRoot();
  const name = `view${process.pid}`;
  stopLabOnExit(name);
  const lab = await startLab(
    name,
    {
      nodes: NODES,
      cpus: undefined,
      balance: false,
      deadAfterS: undefined,
      mode: undefined,
      agent: true,
      bare: false,
      systemd: false,
      ownDisks: true,
      roots: [],
      shares: [],
      clockOffset: '0',
    },
    signal,
  );
  try {
    startPrograms(lab);
    return await callback(socketOf(lab));
  } finally {
    await stopLab(name); // also kills the demo programs
  }
}

// Starts a watchdog that stops the lab when this process exits for any reason, including SIGKILL. The
// watchdog waits for end of file on a pipe from this process.
function stopLabOnExit(name: string): void {
  const script = 'cat; [ ! -d "$1" ] || exec "$2" --name "$3" stop';
  const args = ['sh', labFolder(name), treeFile('bin/krglab'), name];
  const watchdog = spawn('sh', ['-c', script, ...args], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  watchdog.unref();
  (watchdog.stdin as Socket).unref();
}

function startPrograms(lab: Lab): void {
  const args = enterArguments(lab, lab.nodes[0]?.name ?? '', ['sh', '-c', PROGRAMS], '/');
  const stdio = ['ignore', 'ignore', 'inherit'] as const;
  spawn(treeFile('native/build/krg-lab-enter'), args, { stdio: [...stdio], detached: true }).unref();
}
