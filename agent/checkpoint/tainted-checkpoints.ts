// The checkpoints that krg 0.1 marked as tainted, because their program ran on an untrusted node. That node's operator
// may have changed the program and its files, and a restart gives the program its user's full access. Such a
// checkpoint therefore restarts only after a confirmation.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { refusal, type Refusal } from '../../proto/errors';
import { readStoredDescription } from '../migration/common/tree-manifest';
import { restartFieldsOf } from './remote-checkpoints';
import type { Manifest, StoredCheckpoint } from './store';

/** In a job's directory, which contains the checkpoints as PID/vN. */
const JOB_MARK = '../../taint.json';

/** States that a job ran on the untrusted `node` after its checkpoints up to `version` were taken. */
interface JobMark {
  readonly node: string;
  readonly version: number;
}

/** The confirmed restarts. They end with the agent, and the user then confirms again. */
export class RestartConfirmations {
  private readonly confirmed = new Set<string>();

  /** Records or withdraws the confirmation of a checkpoint. */
  set(checkpoint: StoredCheckpoint, isConfirmed: boolean): void {
    if (isConfirmed && untrustedNodeOf(checkpoint) !== undefined) this.confirmed.add(keyOf(checkpoint));
    else this.confirmed.delete(keyOf(checkpoint));
  }

  /**
   * Returns a refusal if the checkpoint is tainted and has no confirmation.
   *
   * @throws if a job's mark is unreadable
   */
  whyUnconfirmed(checkpoint: StoredCheckpoint): Refusal | undefined {
    const node = untrustedNodeOf(checkpoint);
    if (node === undefined || this.confirmed.has(keyOf(checkpoint))) return undefined;
    const { pid, comm } = checkpoint.manifest;
    return refusal('restart-tainted', { pid, comm, node });
  }
}

/** Returns the manifest with the fields that krg 0.1 left empty in a checkpoint from an untrusted node. */
export function completeManifest({ manifest, directory }: StoredCheckpoint): Manifest {
  return manifest.taintedBy === undefined
    ? manifest
    : { ...manifest, ...restartFieldsOf(readStoredDescription(directory)) };
}

function untrustedNodeOf({ manifest, directory }: StoredCheckpoint): string | undefined {
  const file = join(directory, JOB_MARK);
  if (manifest.taintedBy !== undefined || !existsSync(file)) return manifest.taintedBy;
  const mark = JSON.parse(readFileSync(file, 'utf8')) as JobMark;
  return manifest.version <= mark.version ? mark.node : undefined;
}

// A later checkpoint can get the directory of a removed one.
function keyOf({ manifest, directory }: StoredCheckpoint): string {
  return `${manifest.timeMs} ${directory}`;
}
