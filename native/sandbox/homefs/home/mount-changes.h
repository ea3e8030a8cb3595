/*
 * Announces the mounts that come and go, in the homefs file server on the home node, so that the remote end
 * looks their mount points up again (mount-points.h).
 */
#pragma once
#include <stdbool.h>

/* Starts to follow the mount table; call in each worker process, before start_barriers(). */
void init_mount_watch(void);

/* Whether the mount table has changed since the previous call. Never true without init_mount_watch(). */
bool has_mount_table_changed(void);

/* Invalidates the names of the mounts that were added or removed. Not thread-safe. */
void invalidate_changed_mounts(void);
