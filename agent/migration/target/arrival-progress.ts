// Measures how far the migration of a process tree to this node has come, for the progress line of `migrate`.
// The figures come from the received image files and from krg-pages, so the transfer itself does no extra
// work.
import type { ProgressReply } from '../../../proto';
import { roundDirectory, roundsIn } from '../../platform/criu/pre-dump-rounds';
import { imageBytes } from '../common/round-transfer';
import type { IncomingTree } from './incoming-tree';

/**
 * Returns the phase and the bytes received in that phase. The total is the tree's resident memory, which is
 * an upper estimate. After the first pre-copy round, only changed pages follow, and their total is unknown.
 */
export function arrivalProgress({ phase, directory, pages }: IncomingTree): ProgressReply {
  if (phase.name !== 'expected' && phase.name !== 'restoring') return {};
  const totalBytes = phase.plan.description.rssBytes;
  const receivedBytes = imageBytes(directory);
  if (phase.name === 'expected') return imageProgress(directory, receivedBytes, totalBytes);
  return pages?.installedBytes === undefined
    ? { phase: 'restoring' }
    : { phase: 'copying memory', doneBytes: receivedBytes + pages.installedBytes, totalBytes };
}

function imageProgress(directory: string, receivedBytes: number, totalBytes: number): ProgressReply {
  const round = roundsIn(directory).at(-1);
  if (receivedBytes > 0)
    return {
      phase: 'copying images',
      doneBytes: receivedBytes,
      totalBytes: round === undefined ? totalBytes : 0,
    };
  if (round === undefined) return { phase: 'reading memory' };
  return {
    phase: `pre-copy round ${round}`,
    doneBytes: imageBytes(roundDirectory(directory, round)),
    totalBytes: round === 1 ? totalBytes : 0,
  };
}
