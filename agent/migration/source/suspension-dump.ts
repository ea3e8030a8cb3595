// The steps that the source node adds to a dump if the tree is being suspended to disk. A suspended tree exists
// nowhere for a long time, so the tree must have nothing that other programs rely on meanwhile.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TreeDescription } from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { renderSkipFile, type LazyProcess } from '../../platform/criu/lazy-pages';
import { execFile } from '../../platform/linux/child-process';
import { readStatusText } from '../../platform/linux/proc/proc';
import { refSuffix } from '../../platform/linux/proc/process-ref';
import type { NodeProcess } from '../../platform/linux/process-table';
import { memoryFileName, whyNoDiskSpace } from '../common/suspended-images';
import { estimateMemory } from '../common/choose-mode';
import type { TreeFacts } from '../preflight/tree-facts';
import { hasHomeFiles } from '../trees/tree-sandbox';
import type { HomeLockQuery } from './file-locks';
import { refOfFrozen, type FrozenTree } from './frozen-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'config' | 'guests' | 'nativeDirectory' | 'peers'>;

/** The functions of this module do nothing unless `isSuspension` is true. */
interface Subject {
  readonly root: NodeProcess;
  readonly isSuspension: boolean;
}

const SAVE_TIMEOUT_MS = 300_000;
const RANGES_FILE = 'saved-ranges.log'; // krg-pages sends no logs

/**
 * Checks the frozen tree, before any lock or socket is handed over.
 *
 * @throws {RefusalError} if the tree cannot be suspended
 */
export async function assertSuspendable(
  agent: Dependencies,
  { root, isSuspension }: Subject,
  facts: TreeFacts,
  homeLockQuery: HomeLockQuery,
): Promise<void> {
  if (!isSuspension) return;
  const { treeLocks = [] } = hasHomeFiles(agent, root) ? await homeLockQuery.get() : {};
  const { lazyBytes, eagerBytes } = estimateMemory(facts.processes);
  const diskProblem = whyNoDiskSpace(agent.config.paths, lazyBytes + eagerBytes);
  const obstacles: readonly [boolean, string][] = [
    [treeLocks.length > 0, 'the process holds a file lock'],
    [facts.listening.length + facts.sockets.length > 0, 'the process has a connection or a listening socket'],
    [facts.inotifyInstances.length > 0, 'the process would miss the events of its inotify watches'],
    [diskProblem !== undefined, `on ${agent.peers.self.name}, ${diskProblem}`],
  ];
  const [, cause] = obstacles.find(([applies]) => applies) ?? [];
  if (cause !== undefined) throw new RefusalError(refusal('not-suspendable', { pid: root.pid, cause }));
}

/**
 * Writes the memory that CRIU has skipped into the dump directory.
 *
 * @returns the fields of the description that only a suspension needs
 * @throws if the disk is full or a process has been killed
 */
export async function saveForSuspension(
  { nativeDirectory }: Dependencies,
  { isSuspension }: Subject,
  { directory, record }: FrozenTree,
  { files, processes }: TreeFacts,
  lazy: readonly LazyProcess[],
): Promise<Pick<TreeDescription, 'handledSignals' | 'servedFiles'>> {
  if (!isSuspension) return {};
  const ranges = join(directory, RANGES_FILE);
  await writeFile(ranges, renderSkipFile(lazy));
  for (const ref of record.processes.filter(({ isLazy }) => isLazy).map(refOfFrozen)) {
    const args = [
      join(directory, memoryFileName(ref.pid)),
      `${ref.outerPid}${refSuffix(ref)}`,
      ref.pid,
      ranges,
    ];
    await execFile(join(nativeDirectory, 'krg-pages'), ['save', ...args.map(String)], {
      timeout: SAVE_TIMEOUT_MS,
    });
  }
  return {
    servedFiles: files.map(({ path, use }) => ({ path, use })),
    handledSignals: processes.map(({ outerPid }) => readHandledSignals(outerPid)),
  };
}

// Returns which of the signals 1 to 32 the process catches, ignores or blocks.
function readHandledSignals(outerPid: number): number {
  const masks = (readStatusText(outerPid) ?? '').matchAll(/^Sig(?:Cgt|Ign|Blk):\s*\w*(\w{8})$/gm);
  return [...masks].reduce((all, [, mask = '']) => all | Number.parseInt(mask, 16), 0) >>> 0;
}
