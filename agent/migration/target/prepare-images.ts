// Edits a tree's CRIU images for the restore, on the target node.
import { ok, refused, type Result } from '../../../proto/errors';
import { renameGhosts } from '../../platform/criu/image-ghosts';
import { markPrograms } from '../../platform/criu/image-programs';
import { joinShimSession } from '../../platform/criu/image-sessions';
import { prepareImagesForUser } from '../../platform/criu/unprivileged-images';
import { prepareSharedFiles } from '../../platform/criu/image-shared-files';
import { sharedFilesOf } from '../trees/shared-files';
import { inheritsSharedFiles, startPayload, type ShimPlan } from './shim';

/**
 * Edits the images in `plan.directory`.
 *
 * @param isLazy whether krg-pages supplies memory that the images omit
 * @returns the payload of the shim's START frame, or the reason why the user may not restore the images
 * @throws if an image is malformed
 */
export async function prepareImages(plan: ShimPlan, isLazy: boolean): Promise<Result<Buffer>> {
  const { description, directory, owner, sandbox } = plan;
  const user = owner.kind === 'user' ? owner.credentials : 'root';
  const ghostRefusal = await renameGhosts(directory, user, sandbox?.hasFiles === true ? 'served' : 'local');
  if (ghostRefusal !== undefined) return refused(ghostRefusal);
  if (description.shimPid > 0 && !description.keepsSession) joinShimSession(directory, description.shimPid);
  prepareSharedFiles(directory, sharedFilesOf(description.channels), inheritsSharedFiles(plan));
  const start = startPayload(plan, isLazy);
  if (user !== 'root') prepareImagesForUser(directory, user);
  markPrograms(directory);
  return ok(start);
}
