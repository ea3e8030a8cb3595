// Limits the records of arriving guests. The agent keeps each record in its heap and in /run while the guest runs,
// and the guest's program or an untrusted node chooses most of the contents.
import { refusal, RefusalError, type TreeDescription__Output } from '../../../proto';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { Guests } from '../trees/guests';

const MAX_CODE_ADDRESSES = 2048;
const MAX_OPEN_DIRECTORIES = 1024;
/** Fits the PIDs of the largest tainted tree beside full lists of hints. */
const MAX_TAINTED_RECORD_BYTES = 128 << 10;
/** Per user. An untrusted node can send one guest back and forth, and each visit can leave a record. */
const MAX_TAINTED_ORPHAN_RECORDS = 64;

/**
 * Returns the facts that ease a guest's next migration. Truncation is safe: an unlisted code mapping adds this
 * node's CPU features to the tree's requirements, and an unlisted directory counts as a directory walk.
 */
export function arrivalHints({
  code,
  cpuFeatures,
  openDirectories,
}: TreeDescription__Output): Pick<GuestRecord, 'codeAddresses' | 'cpuFeatures' | 'openDirectories'> {
  return {
    cpuFeatures,
    codeAddresses: code.slice(0, MAX_CODE_ADDRESSES),
    openDirectories: openDirectories.slice(0, MAX_OPEN_DIRECTORIES),
  };
}

/**
 * Checks the record of a tainted tree, which is a tree that has run on an untrusted node. Accepts any other tree.
 *
 * @throws {RefusalError} if the record is too large, or if the user's tainted trees have left too many groups of
 *   orphans on this node
 */
export function assertRecordFits(record: GuestRecord, guests: Pick<Guests, 'allWithLeftBehind'>): void {
  if (!isTainted(record)) return;
  const { pid, user } = record;
  const bytes = Buffer.byteLength(JSON.stringify(record));
  if (bytes > MAX_TAINTED_RECORD_BYTES)
    throw new RefusalError(
      refusal('tainted-record-too-large', { pid, bytes, limit: MAX_TAINTED_RECORD_BYTES }),
    );
  const count = guests
    .allWithLeftBehind()
    .filter(
      ({ record: other }) => other.generation < 0 && isTainted(other) && other.user?.uid === user?.uid,
    ).length;
  if (count >= MAX_TAINTED_ORPHAN_RECORDS)
    throw new RefusalError(refusal('too-many-tainted-orphans', { pid, count }));
}

const isTainted = ({ sandbox }: GuestRecord): boolean => sandbox?.isConfined === true;
