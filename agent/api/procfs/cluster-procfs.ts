// Assembles the parts of the cluster-wide /proc in a root agent: the source that reports this node's
// processes, the server that merges all nodes' reports for local readers, and the FUSE mount.
import { join } from 'node:path/posix';
import type { RootAgentContext } from '../../root-context';
import { captureStderr, spawn } from '../../platform/linux/child-process';
import { describeExit, HelperRestarts } from '../../platform/native/helper-restarts';
import type { CallerCheck } from '../../migration/trees/caller-check';
import type { ProcessListing } from '../processes/listing';
import { ClusterView } from './cluster-view';
import { ViewServer } from './server';
import { ViewSource } from './node-view';

// Long, because krg-procfs fails at every start on a machine without /dev/fuse.
const MAX_RESTART_DELAY_MS = 300_000;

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
    callers: CallerCheck,
  ) {
    this.source = new ViewSource(agent, listing);
    this.server = new ViewServer(
      new ClusterView(agent, this.source, (uid) => callers.userNameOf(uid)),
      callers,
    );
  }

  /** Mounts /run/krg/proc. */
  mount(): void {
    const { config, nativeDirectory, log } = this.agent;
    mountClusterProc(
      config.paths.run,
      nativeDirectory,
      new HelperRestarts('krg-procfs', log, MAX_RESTART_DELAY_MS),
    );
  }
}

/**
 * Starts krg-procfs (native/commands/procfs/main.c), the FUSE server that shows the cluster-wide /proc at
 * /run/krg/proc. The server queries this agent only when somebody reads a file.
 *
 * A mount left by an earlier agent is replaced, but processes that have the old mount open keep using that
 * mount. A server that crashes is restarted, and mounts again. krg works without the mount meanwhile.
 */
function mountClusterProc(runDirectory: string, nativeDirectory: string, restarts: HelperRestarts): void {
  const directory = join(runDirectory, 'proc');
  // The server is detached so that readers still see the last view while the agent restarts.
  const child = spawn(join(nativeDirectory, 'krg-procfs'), [directory], {
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
    cwd: '/',
  });
  const readStderr = captureStderr(child);
  let spawnError: string | undefined;
  child.on('error', (error) => (spawnError = error.message));
  child.once('close', (code, signal) => {
    if (code === 0) return; // the file system was unmounted
    const delayMs = restarts.recordCrash(spawnError ?? (readStderr() || describeExit(code, signal)));
    setTimeout(() => mountClusterProc(runDirectory, nativeDirectory, restarts), delayMs).unref();
  });
  (child.stderr as unknown as { unref: () => void } | null)?.unref();
  child.unref();
}
