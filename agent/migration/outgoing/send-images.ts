// What the source sends of a frozen unit: opens its memory, says where its images grow, and knows when the
// target has them all.
import type { MoveMode, Refusal } from '../../../proto';
import { refusal, withContext } from '../../../proto/errors';
import type { Machine } from '../../units/machine';
import { openMemory, openSender } from '../data-link';
import { FRAME } from '../../native/frames';
import type { FrozenRecord, FrozenUnit, FrozenUnits } from './frozen-units';
import { readLazyMembers, type LazyMember } from '../../criu/lazy-pages';
import { estimateMemory } from '../choose-mode';
import type { Pages } from '../../native/pages-link';
import { readStatus } from '../../linux/proc/proc';
import { refusalIn } from '../../cluster/peer-client';
import type { UnitFacts } from '../../preflight/unit-facts';

const IMAGES_LIMIT_MS = 300_000;
// of a unit that is held anyway: less is across in the images before CRIU could be told
const LEAST_LAZY_BYTES = 4 << 20;

/**
 * Memory that stays out of the images. Pre-copy has sent most of it already, and little is best sent with the
 * rest.
 */
export function lazyMembers({ members }: Pick<UnitFacts, 'members'>, mode: MoveMode): LazyMember[] {
  const isWorthIt =
    mode === 'postcopy' || (mode === 'copy' && estimateMemory(members).lazyBytes >= LEAST_LAZY_BYTES);
  return isWorthIt ? readLazyMembers(members, (hostPid) => (readStatus(hostPid)?.lockedBytes ?? 0) > 0) : [];
}

/** Before the dump. The memory is opened now: later another program may have taken the place of this one. */
export async function beginSending({ record, pages, directory }: FrozenUnit): Promise<void> {
  const members = lazyOf(record);
  if (pages === undefined) throw new Error('there is no connection for its images');
  if (members.length > 0) await openMemory(pages, members);
  pages.send(FRAME.images, [`directory=${directory}`, 'phase=begin']);
}

function lazyOf({ members }: FrozenRecord): { pid: number; host: number }[] {
  return members.filter(({ isLazy }) => isLazy).map(({ pid, hostPid }) => ({ pid, host: hostPid }));
}

/**
 * Whether the target waits for memory of a unit that is sent and frozen, and nothing sends it: krg-pages has
 * ended. What follows after the commit is postcopy-server.ts's.
 */
export function isUnsent({ record, pages }: FrozenUnit): boolean {
  return (
    !record.follows &&
    lazyOf(record).length > 0 &&
    pages?.completion === undefined &&
    (pages === undefined || pages.failure !== undefined)
  );
}

/** Starts another krg-pages for such a unit; the memory is still there. */
export async function sendAgain(agent: Machine, frozen: FrozenUnits, unit: FrozenUnit): Promise<void> {
  const { pid, comm, data } = unit.record;
  agent.journal.add('error', `krg-pages of ${pid} (${comm}) had ended and was started again`);
  const pages = await openSender(agent, data);
  unit.pages?.leave();
  unit.pages = pages;
  if (frozen.get(pid) !== unit) return pages.end(); // it was decided about meanwhile
  await openMemory(pages, lazyOf(unit.record));
}

/** After the dump: resolves when the target has all images, or with why it never will. */
export async function finishSending(
  agent: Machine,
  { record, pages, directory }: FrozenUnit,
): Promise<Refusal | undefined> {
  await agent.failpoints.pass('source-dumped');
  pages?.send(FRAME.images, [`directory=${directory}`, 'phase=end']);
  const refusal = await Promise.race([askArrived(agent, record), givenUp(pages)]);
  if (refusal === undefined) await agent.failpoints.pass('source-sent');
  return refusal === undefined ? undefined : withContext('the images could not be sent', refusal);
}

async function askArrived(
  agent: Machine,
  { pid, incarnation, move, target }: FrozenRecord,
): Promise<Refusal | undefined> {
  const arriving = { pid, incarnation: incarnation + 1, move };
  const answer = await agent.peers.ask(target, 'Arrived', arriving, IMAGES_LIMIT_MS);
  return answer.ok ? refusalIn(answer.value) : answer.error;
}

// The target cannot tell a sender that is gone from one that is slow, and the unit is frozen for as long as
// it waits.
function givenUp(pages: Pages | undefined): Promise<Refusal> {
  return new Promise((resolve) =>
    pages?.onFailure((sentence) => resolve(refusal('page-transfer-failed', { error: sentence }))),
  );
}
