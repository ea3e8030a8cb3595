// What the source sends of a frozen unit: opens its memory, says where its images grow, and knows when the
// target has them all.
import type { MigrationMode, Refusal } from '../../../proto';
import { refusal, withContext } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { openMemory, openSender } from '../common/data-link';
import { FRAME } from '../../platform/native/frames';
import type { FrozenRecord, FrozenTree, FrozenTrees } from './frozen-trees';
import { readLazyProcesses, type LazyProcess } from '../../platform/criu/lazy-pages';
import { estimateMemory } from '../common/choose-mode';
import type { PagesLink } from '../../platform/native/pages-link';
import { readStatus } from '../../platform/linux/proc/proc';
import { refusalIn } from '../../cluster/rpc/peer-client';
import type { TreeFacts } from '../preflight/tree-facts';

type Dependencies = Pick<
  AgentContext,
  'config' | 'failpoints' | 'identity' | 'journal' | 'nativeDirectory' | 'nativeSockets' | 'peers'
>;

const IMAGES_TIMEOUT_MS = 300_000;
// of a unit that is held anyway: less is across in the images before CRIU could be told
const MIN_LAZY_BYTES = 4 << 20;

/**
 * Memory that stays out of the images. Pre-copy has sent most of it already, and little is best sent with the
 * rest.
 */
export function selectLazyProcesses(
  { processes }: Pick<TreeFacts, 'processes'>,
  mode: MigrationMode,
): LazyProcess[] {
  const isWorthwhile =
    mode === 'postcopy' || (mode === 'copy' && estimateMemory(processes).lazyBytes >= MIN_LAZY_BYTES);
  return isWorthwhile
    ? readLazyProcesses(processes, (outerPid) => (readStatus(outerPid)?.lockedBytes ?? 0) > 0)
    : [];
}

/** Before the dump. The memory is opened now: later another program may have taken the place of this one. */
export async function beginSending({ record, pages, directory }: FrozenTree): Promise<void> {
  const processes = lazyProcessesOf(record);
  if (pages === undefined) throw new Error('no connection is open for the image transfer');
  if (processes.length > 0) await openMemory(pages, processes);
  pages.send(FRAME.images, [`directory=${directory}`, 'phase=begin']);
}

function lazyProcessesOf({ processes }: FrozenRecord): { pid: number; outerPid: number }[] {
  return processes.filter(({ isLazy }) => isLazy).map(({ pid, outerPid }) => ({ pid, outerPid }));
}

/**
 * Whether the target waits for memory of a unit that is sent and frozen, and nothing sends it: krg-pages has
 * ended. What follows after the commit is postcopy-server.ts's.
 */
export function needsSenderRestart({ record, pages }: FrozenTree): boolean {
  return (
    !record.isPostcopy &&
    lazyProcessesOf(record).length > 0 &&
    pages?.completion === undefined &&
    (pages === undefined || pages.failure !== undefined)
  );
}

/** Starts another krg-pages for such a unit; the memory is still there. */
export async function restartSender(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
): Promise<void> {
  const { pid, comm, data } = tree.record;
  agent.journal.add('error', `krg-pages of ${pid} (${comm}) exited and was restarted`);
  const pages = await openSender(agent, data);
  tree.pages?.detach();
  tree.pages = pages;
  if (frozen.get(pid) !== tree) return pages.end(); // it was decided about meanwhile
  await openMemory(pages, lazyProcessesOf(tree.record));
}

/** After the dump: resolves when the target has all images, or with why it never will. */
export async function finishSending(
  agent: Dependencies,
  { record, pages, directory }: FrozenTree,
): Promise<Refusal | undefined> {
  await agent.failpoints.trigger('source-dumped');
  pages?.send(FRAME.images, [`directory=${directory}`, 'phase=end']);
  const refusal = await Promise.race([callFinishTransfer(agent, record), refusalOnTransferFailure(pages)]);
  if (refusal === undefined) await agent.failpoints.trigger('source-sent');
  return refusal === undefined ? undefined : withContext('the images could not be sent', refusal);
}

async function callFinishTransfer(
  agent: Dependencies,
  { pid, generation, migrationId, target }: FrozenRecord,
): Promise<Refusal | undefined> {
  const targetRef = { pid, generation: generation + 1, migrationId };
  const answer = await agent.peers.call(target, 'FinishTransfer', targetRef, IMAGES_TIMEOUT_MS);
  return answer.ok ? refusalIn(answer.value) : answer.error;
}

// The target cannot tell a sender that is gone from one that is slow, and the unit is frozen for as long as
// it waits.
function refusalOnTransferFailure(pages: PagesLink | undefined): Promise<Refusal> {
  return new Promise((resolve) =>
    pages?.onFailure((message) => resolve(refusal('page-transfer-failed', { error: message }))),
  );
}
