// Bounds the credentials in a tree's description by the home node's record. A restore gives the tree the credentials
// of its description, so a tree that has gained a user or group ID on a remote node must not keep that ID.
import {
  isWithinCredentials,
  ownerOf,
  refusal,
  RefusalError,
  type TreeDescription__Output,
} from '../../../proto';
import type { HomeRecord } from '../../platform/daemon/record-store';

/**
 * Accepts a description with the credentials of the home record, or with fewer.
 *
 * @throws {RefusalError} if the description has more credentials, or the record has no owner
 */
export function assertRecordedCredentials(
  reported: TreeDescription__Output,
  { pid, owner }: Pick<HomeRecord, 'pid' | 'owner'>,
): void {
  if (owner === undefined) throw new RefusalError(refusal('owner-unknown'));
  if (!isWithinCredentials(ownerOf(reported), owner))
    throw new RefusalError(refusal('credentials-changed', { pid }));
}
