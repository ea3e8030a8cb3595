// The cluster behind `npm run demo` and `krgview --demo`. Where the machine allows, the cluster is a lab,
// whose nodes migrate native processes. Everywhere else the cluster consists of rootless agents
// (rootless-cluster.ts), which migrate JavaScript tasks.
import { spawn } from 'node:child_process';
import { withCleanup } from '../cleanup';
import { enterArguments } from '../exec';
import { labFolder, treeFile } from '../layout';
import { missingPrerequisite } from '../machine';
import { startLab } from '../start';
import { socketOf } from '../state';
import { stopLab } from '../stop';
import { AWK_LOOP, taskLoop } from './loops';
import { startRootlessCluster, ROOTLESS_NODES } from './rootless-cluster';
import type { DemoCluster } from './running-cluster';
import { startWatchdog } from './watchdog';

export interface DemoClusterOptions {
  /** The name of the lab. */
  readonly name: string;
  /** The number of nodes of a lab. */
  readonly nodes: number;
  /** Directories of this machine that the first node must see. */
  readonly shares: readonly string[];
  /** Receives the line that says why the cluster is rootless. */
  readonly print: (line: string) => void;
}

/** Starts the best cluster that this machine supports, calls `use`, and then removes the cluster. */
export async function withDemoCluster<T>(
  options: DemoClusterOptions,
  signal: AbortSignal,
  use: (cluster: DemoCluster) => Promise<T>,
): Promise<T> {
  const cluster = await startBestCluster(options, signal);
  return withCleanup(() => use(cluster), cluster.stop);
}

async function startBestCluster(options: DemoClusterOptions, signal: AbortSignal): Promise<DemoCluster> {
  let missing = missingPrerequisite('checkout');
  if (missing === undefined) {
    try {
      return await startLabCluster(options, signal);
    } catch (error) {
      signal.throwIfAborted();
      // The checks cannot foresee every restriction, such as a root file system that rejects an overlay.
      missing = `a working lab (${(error instanceof Error ? error.message : String(error)).replace(/\s+/g, ' ')})`;
    }
  }
  options.print(`Missing: ${missing}. Using ${ROOTLESS_NODES} rootless agents and JavaScript tasks instead.`);
  const { taskFile, ...cluster } = await startRootlessCluster(signal);
  return { ...cluster, loop: taskLoop(taskFile) };
}

async function startLabCluster(
  { name, nodes, shares }: DemoClusterOptions,
  signal: AbortSignal,
): Promise<DemoCluster> {
  startWatchdog('[ ! -d "$1" ] || exec "$2" --name "$3" stop', [
    labFolder(name),
    treeFile('bin/krglab'),
    name,
  ]);
  const lab = await startLab(
    name,
    {
      nodes,
      cpus: undefined,
      balance: false,
      deadAfterS: undefined,
      mode: undefined,
      agent: true,
      bare: false,
      systemd: false,
      ownDisks: true,
      roots: [],
      shares: shares.map((folder) => `n1=${folder}`),
      clockOffset: '0',
      latencyUs: 0,
    },
    signal,
  );
  return {
    socket: socketOf(lab),
    loop: AWK_LOOP,
    hasOwnCpus: true,
    startShell: (script, folder) =>
      spawn(treeFile('native/build/krg-lab-enter'), enterArguments(lab, 'n1', ['sh', '-c', script], folder), {
        stdio: ['ignore', 'pipe', 'pipe'],
        detached: true,
      }),
    clusterPid: (pid) => pid,
    stop: () => stopLab(name),
  };
}
