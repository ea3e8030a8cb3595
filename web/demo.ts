// Something to see: three nodes on this machine, and four programs that were all started on the first.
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

/** Runs `act` with the socket of such a cluster, which is gone afterwards. Nothing there moves by itself at first. */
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
    await stopLab(name); // and all that runs there
  }
}

// Whatever ends this process, SIGKILL too: its end of the pipe is closed then.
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
