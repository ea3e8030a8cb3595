// Lists the files of a frozen tree's inotify watches for a user's CRIU (native/migration/preload/watched-paths.c). The
// kernel shows only a file handle for each watch, and only root may resolve a handle.
import { rm, writeFile } from 'node:fs/promises';
import { bytesOf } from '../../../proto/byte-text';
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { skipFileOf } from '../../platform/criu/warm-workers';
import { toOwner } from '../../platform/linux/proc/credentials';
import { NO_PROCESS, processRefs } from '../../platform/linux/proc/process-ref';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { TreeFacts } from '../preflight/tree-facts';
import { watchMountsOf } from '../preflight/watched-files';
import { hasHomeFiles, namespaceReferenceOf } from '../trees/tree-sandbox';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'files' | 'guestNamespace' | 'guests' | 'table'
>;

// A user chooses the number of descriptors and watches.
const MAX_DURATION_MS = 10_000;
const MAX_LIST_BYTES = 32 << 20;

/** Runs `dump` while the list exists. A tree on homefs needs no list, because homefs resolves handles. */
export async function withWatchedPaths<T>(
  agent: Dependencies,
  root: NodeProcess,
  facts: TreeFacts,
  dump: () => Promise<T>,
): Promise<T> {
  if (facts.inotifyInstances.length === 0 || facts.user === 'root' || hasHomeFiles(agent, root))
    return dump();
  const file = `${skipFileOf(agent.config.paths.run, root.pid)}.watches`;
  try {
    await writeFile(file, await listPaths(agent, root, facts), { mode: 0o600 });
    return await dump();
  } finally {
    await rm(file, { force: true });
  }
}

async function listPaths(agent: Dependencies, root: NodeProcess, facts: TreeFacts): Promise<Buffer[]> {
  const refs = processRefs(facts.processes, toOwner(facts.user));
  const mounts = watchMountsOf(namespaceReferenceOf(agent, root));
  const deadlineMs = performance.now() + MAX_DURATION_MS;
  const lists: Buffer[] = [];
  let bytes = 0;
  for (const { pid, fd } of facts.inotifyInstances) {
    const inotify = { process: refs.get(pid) ?? NO_PROCESS, fd: fd.fd };
    const watched = await agent.files.watchedFiles({ inotify, mounts, isExhaustive: true });
    const list = Buffer.from(
      bytesOf(watched.flatMap(({ paths }) => paths.map((path) => `${path}\0`)).join('')),
    );
    if (!lists.some((other) => other.equals(list))) {
      lists.push(list); // duplicates of a descriptor have the same list
      bytes += list.length;
    }
    if (bytes > MAX_LIST_BYTES || performance.now() > deadlineMs)
      throw new RefusalError(refusal('file-query-timeout'));
  }
  return lists;
}
