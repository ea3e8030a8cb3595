/*
 * The invalidations that the homefs file server on the home node sends to the remote node's kernel.
 * Invalidations are numbered, and the latest are kept to be sent again after a reconnection.
 * cache-invalidation.h decides which ones a change needs. Every `id` and `directory` is a FUSE node ID.
 */
#pragma once
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/tls-link.h"

#include <stdbool.h>
#include <stdint.h>

/* Allocates the state in shared memory. Call before supervise_worker(). */
void init_invalidation_log(void);

/* Call at the start of each worker. `is_restart` means that the previous worker was killed. */
void recover_invalidation_log(bool is_restart);

/* Returns the number of the latest invalidation. */
uint64_t last_invalidation(void);

/* Invalidates the attributes of an inode, and with `data` also its pages or its listing. */
void invalidate_inode(uint32_t id, bool data);

/*
 * Invalidates a name with FUSE_EXPIRE_ONLY, so that the remote kernel revalidates the name instead of
 * dropping the dentry. Mounts on that name and working directories therefore stay intact.
 */
void invalidate_entry(uint32_t directory, const char *name);

/*
 * Drops the dentry of a deleted file, which a revalidation in progress then cannot revive. The remote kernel
 * forgets the inode after its last use, and this server closes the descriptors that occupy disk space.
 */
void drop_entry(uint32_t directory, const char *name);

/*
 * Invalidates both a file's name and its inode. The kernel ignores an invalidation for an inode that it does
 * not know yet, as during a lookup in progress. Invalidating the name first closes this race, because the
 * kernel waits for the lookup to finish.
 */
void invalidate_file(uint32_t id, bool data);

/* Invalidates every inode, name and negative entry that the remote kernel may have cached. */
void invalidate_cached_files(void);

/* Sends a NOTIFY_CHANGE message, in order with the invalidations. */
void send_change(const struct change *change);

/*
 * Invalidates the name of a mount point. If `is_unmounted`, the remote kernel detaches its mount immediately,
 * instead of at the next lookup.
 */
void invalidate_mount_name(uint32_t directory, const char *name, bool is_unmounted);

/* Makes the remote kernel look up every file below the directory `top` again. Scans the inode table. */
void invalidate_names_below(uint32_t top);

/*
 * Remembers that `name` does not exist in `directory`. Returns true if the remote kernel may cache the
 * negative entry with a long timeout.
 */
bool track_negative_entry(uint32_t directory, const char *name);

/*
 * Asks the remote end to confirm the invalidations so far, and returns the number of the last one. A marker
 * that is lost with a connection must be sent again on the next one.
 */
uint64_t send_marker(void);

/*
 * Replies to the hello of a new connection, and makes the connection current. Replays the invalidations that
 * the remote end has missed, if `*can_replay` is set on return. Returns false if the connection is broken.
 */
bool replay_invalidations(struct tls_link *connection, struct hello *hello, bool *can_replay);
