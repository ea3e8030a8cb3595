/* What rounds have, put together with the images of a frozen process that CRIU has written without it. */
#pragma once
#include "precopy/rounds.h"

/* Refers to the rounds: whoever restores finds the directory of the last one as `parent`. */
bool images_link_parent(const struct tracked_process *process, int dir_fd);

/* Takes everything into the images, but what their parent has, the save before or a first round that stays:
 * so many bytes more. */
bool images_merge(const struct tracked_process *process, int dir_fd, uint64_t *parent_bytes);
