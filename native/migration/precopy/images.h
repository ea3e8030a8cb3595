/*
 * The last step of krg-precopy: combines the pages that were copied in rounds, while the process was running,
 * with CRIU's dump of the frozen process, which omits those pages.
 */
#pragma once
#include "migration/precopy/rounds.h"

/*
 * Rewrites CRIU's pagemap so that it refers to the rounds for the pre-copied pages. For the restore, the
 * symbolic link `parent` in the images directory must point to the directory of the last round. Returns false
 * on error, with the reason in failure().
 */
bool images_link_parent(const struct tracked_process *process, int dir_fd);

/*
 * Copies the pre-copied pages into CRIU's images, except the pages that the parent images hold (the previous
 * checkpoint, or a large first round that stays in its own directory). Adds the size of the pages left to the
 * parent to `*parent_bytes`. Returns false on error, with the reason in failure().
 */
bool images_merge(const struct tracked_process *process, int dir_fd, uint64_t *parent_bytes);
