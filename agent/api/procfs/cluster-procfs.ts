// Assembles the parts of the cluster-wide /proc in a root agent: the source that reports this node's
// processes, the server that merges all nodes' reports for local readers, and the FUSE mount.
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
  /** Reports this node's processes, to other nodes too. */
  readonly source: ViewSource;
  /** Serves the merged view to the local programs krg-proc-view and krg-procfs. */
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

/**
 * Starts krg-procfs (native/procfs/main.c), the FUSE server that shows the cluster-wide /proc at
 * /run/krg/proc. The server queries this agent only when somebody reads a file.
 *
 * A mount left by an earlier agent is replaced, but processes that have the old mount open keep using that
 * mount. Errors are only logged, because krg works without the mount.
 */
export function mountClusterProc(runDirectory: string, nativeDirectory: string, log: Logger): void {
  const directory = join(runDirectory, 'proc');
  // The server is detached so that readers still see the last view while the agent restarts.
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
