/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module watches files with fanotify and sends FUSE invalidations when
 * other processes change them. Every `id` and `directory` is a FUSE node ID (see inodes.h).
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

/* Watches a directory's entries, or a single file under any of its names. `fd` is an O_PATH descriptor. */
void watch_node(uint32_t id, int fd);

/* Stops watching an inode that is about to be freed. The caller holds the inode table's lock. */
void unwatch_node(uint32_t id, int fd);

/*
 * Whether changes to this file, or within this directory, are reported. If so, long cache timeouts are safe.
 */
bool is_watched(uint32_t id);

/* Returns a counter that increases with every change, before the change's invalidation is sent. */
uint64_t current_change_count(void);

/*
 * Whether this file, or an entry of this directory, may have changed since current_change_count() returned
 * `since`.
 */
bool has_changed(uint64_t since, uint32_t id);

/*
 * Invalidates everything that the remote kernel has cached. Used when there are too many changes, or when the
 * changes are unknown.
 */
void invalidate_all(void);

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

int fanotify_descriptor(void);
