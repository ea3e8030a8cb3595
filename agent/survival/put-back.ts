// Gives a job whose home has died the files that it read and wrote as they were when it was saved. What others write to
// as well is left, with the journals that belong to it.
import { join } from 'node:path';
import { databaseOf, readRewritten, type Rewritten } from '../checkpoint/rewritten-files';
import { REWRITTEN, type Found } from '../checkpoint/store';
import type { FileUser } from '../linux/proc/user-rights';
import { writtenByOthers } from '../migration/home/appended-files';
import { userText } from '../migration/home/open-files';
import type { Machine } from '../units/machine';
import type { JobRecord, JobStore } from './job-store';

/** How a job's files are put back. */
export interface PuttingBack {
  /** Arguments of krg-restart, which does it when the job is there: one that does not come back leaves them as they are. */
  readonly lines: readonly string[];
  /** Files that others write to. */
  readonly shared: readonly string[];
  /** Why all are left; empty: they are not. */
  readonly whyNot: string;
}

/**
 * Makes those again that are gone, without which it is not begun, and plans the rest. `ofOtherJobs`: resolves with the
 * files that those read and write. `diedByMs`: Unix time by which it had died: what was changed since, others have changed.
 */
export async function preparePuttingBack(
  agent: Pick<Machine, 'files' | 'table'>,
  { directory, manifest }: Found,
  user: FileUser,
  ofOtherJobs: () => Promise<readonly string[]>,
  diedByMs: number,
): Promise<PuttingBack> {
  const rewritten = await readRewritten(directory);
  const { copied, whyNot } = rewritten;
  if (copied.length === 0) return { lines: [], shared: [], whyNot };
  const copies = join(directory, REWRITTEN);
  const open = copied.filter(({ isOpen }) => isOpen);
  const wanted = open.map(({ path, mode, sizeBytes }) => `${mode}:${sizeBytes}:${path}`);
  await agent.files.run(['make', userText(user), copies, ...wanted]).catch(() => undefined); // CRIU says what is missing
  const now = await writtenByOthers(agent, manifest.members, new Set(copied.map(({ path }) => path)));
  const { lines, shared } = withoutShared(rewritten, [...now, ...(await ofOtherJobs())]);
  return { lines: [`copies=${copies}`, `booted=${Math.floor(diedByMs)}`, ...lines], shared, whyNot };
}

/** Which files krg-restart is told of, and which are left, where others write to `theirs`. Pure. */
export function withoutShared(
  { copied, absent, shared }: Rewritten,
  theirs: readonly string[],
): Pick<PuttingBack, 'lines' | 'shared'> {
  const left = new Set([...shared, ...theirs].map(databaseOf));
  const isLeft = (path: string): boolean => left.has(databaseOf(path));
  return {
    lines: [
      ...absent.flatMap((path) => (isLeft(path) ? [] : `back=-1:0:${path}`)),
      ...copied.flatMap(({ path, mode }, copy) => (isLeft(path) ? [] : `back=${copy}:${mode}:${path}`)),
    ],
    shared: copied.flatMap(({ path, isOpen }) => (isOpen && isLeft(path) ? path : [])),
  };
}

/** What these jobs read and wrote at their last saves: of those that were away no process told that. */
export async function rewrittenByJobs(store: JobStore, jobs: readonly JobRecord[]): Promise<string[]> {
  const paths: string[] = [];
  for (const job of jobs)
    for (const { directory } of (await store.saves(job)).slice(-1)) {
      const rewritten = await readRewritten(directory).catch(() => undefined); // its damage is not this job's
      paths.push(...(rewritten?.copied ?? []).map(({ path }) => path));
    }
  return paths;
}
