// The cluster's /proc on this node: what it tells others of itself, what it hears of them, and the programs
// that show it.
import { join } from 'node:path/posix';
import type { Logger } from 'pino';
import type { RootAgentContext } from '../../root-context';
import { spawn } from '../../platform/linux/child-process';
import type { ProcessListing } from '../processes/listing';
import { ClusterView } from './cluster-view';
import { ViewServer } from './server';
import { ViewSource } from './node-view';

type Dependencies = Pick<
  RootAgentContext,
  | 'cgroups'
  | 'config'
  | 'epoch'
  | 'files'
  | 'guests'
  | 'log'
  | 'nativeDirectory'
  | 'peers'
  | 'table'
  | 'tasks'
>;

export class ClusterProcfs {
  /** This node's own part, for others. */
  readonly source: ViewSource;
  /** Tells whoever shows the view. */
  readonly server: ViewServer;

  constructor(
    private readonly agent: Dependencies,
    listing: ProcessListing,
  ) {
    this.source = new ViewSource(agent, listing);
    this.server = new ViewServer(new ClusterView(agent, this.source));
  }

  /** Mounts /run/krg/proc. */
  mount(): void {
    const { config, nativeDirectory, log } = this.agent;
    mountClusterProc(config.paths.run, nativeDirectory, log);
  }
}

// Starts the program that shows the cluster's /proc at /run/krg/proc (native/procfs/main.c). It asks this
// agent when somebody reads, and sleeps otherwise.

/**
 * Mounts the view anew; one that an earlier agent has left is replaced, and whoever has it open keeps it.
 * What goes wrong is logged: krg works without.
 */
export function mountClusterProc(runDirectory: string, nativeDirectory: string, log: Logger): void {
  const directory = join(runDirectory, 'proc');
  // Detached: whoever looks while the agent is restarted sees what was known last.
  const child = spawn(join(nativeDirectory, 'krg-procfs'), [directory], {
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
    cwd: '/',
  });
  child.on('error', (error) => log.warn({ error: error.message }, 'cluster-wide /proc is unavailable'));
  child.stderr
    ?.setEncoding('utf8')
    .on('data', (text: string) => log.warn({ text: text.trim() }, 'cluster-wide /proc is unavailable'));
  (child.stderr as unknown as { unref: () => void } | null)?.unref();
  child.unref();
}
