/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module sends FUSE invalidations when other processes change watched
 * files (see watches.h). Every `id` and `directory` is a FUSE node ID (see inodes.h).
 */
#pragma once
#include "homefs/protocol.h"
#include "homefs/tls-link.h"

#include <stdbool.h>
#include <stdint.h>

/*
 * Creates the fanotify group. Call as root, before supervise_worker(). Returns false with errno if this
 * kernel cannot watch directories.
 */
bool init_invalidation(void);

/*
 * Starts the event thread; call in each worker process. `is_restart` means that the previous worker was
 * killed, and that the events it had read are lost.
 */
void start_invalidation(bool is_restart);

/*
 * Invalidates everything that the remote kernel has cached. Used when there are too many changes, or when the
 * changes are unknown.
 */
void invalidate_all(void);

/*
 * Runs invalidate_all() in a new thread. For the thread that serves the agent: an untrusted node could
 * otherwise postpone the server's shutdown for as long as it likes, by reading slowly.
 */
void invalidate_all_in_background(void);

/*
 * Remembers that `name` does not exist in `directory`. Returns true if the remote kernel may cache the
 * negative entry with a long timeout.
 */
bool track_negative_entry(uint32_t directory, const char *name);

/*
 * Replies to the hello of a new connection, makes the connection current, and replays the invalidations that
 * the remote end missed. Invalidates everything if a replay is impossible. Returns false if the connection is
 * broken.
 */
bool resume_session(struct tls_link *connection, struct hello *hello);
