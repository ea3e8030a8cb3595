/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module sends FUSE invalidations when other processes change watched
 * files (see watches.h). Every `id` and `directory` is a FUSE node ID (see inodes.h).
 */
#pragma once
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/tls-link.h"

#include <stdbool.h>
#include <stdint.h>

/*
 * Creates the fanotify group. Call as root, before supervise_worker(). Returns false with errno if this
 * kernel cannot watch directories.
 */
bool init_invalidation(void);

/*
 * Recovers the watches; call in each worker process. `is_restart` means that the previous worker was
 * killed, and that the events it had read are lost.
 */
void start_invalidation(bool is_restart);

/*
 * Sets two eventfds. This module keeps `unapplied` readable from before it reads an event until the remote
 * node has applied the invalidation. It signals `progress` when settle_invalidations() has new work.
 */
void set_invalidation_eventfds(int unapplied, int progress);

/*
 * Sends the invalidations for all changes that were made before this call; the kernel queues an event before
 * the changing system call returns. Returns the number of the last invalidation. The caller must call
 * settle_invalidations() afterward.
 */
uint64_t read_changes(void);

/* Like read_changes(), for the threads that do not call settle_invalidations(). */
void flush_changes(void);

/* Whether the remote node has applied all invalidations up to `number`. If not, asks for a confirmation. */
bool check_applied(uint64_t number);

/*
 * Asks for a confirmation of the latest invalidations in advance, so that a later barrier need not wait.
 * Resets the eventfd `unapplied` once all are confirmed.
 */
void settle_invalidations(void);

/*
 * Whether the remote node is connected and far behind. Only a caller that waits for the remote node may then
 * read further changes, because the remote end cannot refuse invalidations and would queue them without
 * limit. The kernel's queue of events has a limit, and an overflow leads to one invalidate_all().
 */
bool has_backlog(void);

/* Handles OPCODE_APPLIED. */
void record_applied(uint64_t number);

/*
 * Invalidates everything that the remote kernel has cached. Used when there are too many changes, or when the
 * changes are unknown.
 */
void invalidate_all(void);

/* Drops the pages of a file from the remote cache. Later barriers wait until the pages are gone. */
void invalidate_pages(uint32_t id);

/*
 * Replies to the hello of a new connection, makes the connection current, and replays the invalidations that
 * the remote end missed. Invalidates everything if a replay is impossible. Returns false if the connection is
 * broken.
 */
bool resume_session(struct tls_link *connection, struct hello *hello);
