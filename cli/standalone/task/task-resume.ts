// Decides whether `krgrun --task --restart` may resume a stored checkpoint. On disk, a task is identified by the
// hash of its source files, which no upgrade of krg changes. The runners identify a task by the hash of its
// bundle, so a stored checkpoint is relabeled for the bundle that is about to run.
import { ok, refuse, type Result } from '../../../proto/errors';
import type { Bundle } from '../../../task/bundle';
import { relabelCheckpoint, verifyHeader } from '../../../task/signed-checkpoint';

interface Program extends Pick<Bundle, 'name' | 'hash' | 'sourceHash'> {
  /** Returns the hashes of the bundles that krg 0.1.0 builds from the same source. */
  readonly releasedHashes: () => Promise<string[]>;
}

/**
 * Checks that `stored` is a checkpoint of the program, and returns the same buffer, relabeled for the program's bundle.
 * The runner authenticates the state itself.
 */
export async function prepareResume(
  stored: Buffer,
  key: Buffer,
  { name, hash, sourceHash, releasedHashes }: Program,
): Promise<Result<Buffer>> {
  const header = verifyHeader(stored, key);
  if (!header.ok) return header;
  const recorded = header.value;
  if (recorded.sourceHash === undefined) {
    if (!(await releasedHashes()).includes(recorded.bundleHash))
      return refuse('task-checkpoint-unverifiable', { file: name });
  } else if (recorded.sourceHash !== sourceHash) return refuse('task-checkpoint-other-program');
  return ok(relabelCheckpoint(stored, key, { bundleHash: hash }));
}
