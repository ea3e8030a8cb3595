/*
 * Table of lock owners in the homefs file server on the home node. Each owner, usually a remote process, has
 * its own open file description here. The home's kernel therefore arbitrates among the owners, and between
 * owners and local processes. Not thread-safe. Every `node` is a FUSE node ID.
 */
#pragma once
#include "sandbox/common/lock-copies.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The start of the shadow range. See shadow-locks.h. */
#define SHADOW_OFFSET (1LL << 62)

enum owner_kind {
    OWNER_PROCESS,
    OWNER_COVER, /* holds the lock that excludes everybody outside the sandbox; see shadow-locks.h */
};

struct owner {
    uint64_t owner, node;
    uint64_t handle; /* the file handle through which the owner locked last */
    enum owner_kind kind;
    uint32_t number; /* identifies the owner to the agent and to other servers */
    uint32_t pid;    /* the process that locked last */
    int fd;          /* 0: free slot */
    /*
     * For POSIX locks that a process already held when it left home. `awaits_handover`: the frozen original
     * at home still holds the locks, and the helper krg-locks has not connected yet. `is_delegated`: `fd` is
     * a socket to krg-locks, which holds the locks (see sandbox/common/lock-copies.h).
     */
    bool awaits_handover, is_delegated;
    /* The locks are expected to leave with a migrating process, or to stay with the source of a failed one.
     */
    bool is_migrating;
    bool
        is_shared; /* `fd` came with a migration, so other processes may have the open file description too */
    bool has_used_flock, has_used_ranges;
    /* When the wait for a process at home to release its lock began; 0: not waiting. */
    long long wait_started_us;
};

/* Allocates the table in shared memory. Call before supervise_worker(). */
void init_lock_owners(void);

/* Iterates over the owners. Pass NULL to get the first; returns NULL after the last. */
struct owner *next_owner(struct owner *at);

/* Finds an OWNER_PROCESS entry by file and FUSE lock owner; NULL if there is none. */
struct owner *find_owner(uint64_t node, uint64_t owner);

/* Finds the OWNER_COVER entry of a file; NULL if there is none. */
struct owner *find_cover(uint64_t node);

/* Whether the file has an OWNER_PROCESS entry that has used range locks. */
bool has_lock_owners(uint64_t node);

/* Adds a copy of `owner`, which takes over `fd`. If the table is full, closes `fd` and returns NULL. */
struct owner *add_owner(const struct owner *owner, int fd);

/* Removes the owner and closes its descriptor. */
void drop_owner(struct owner *owner);

/*
 * Has krg-locks run F_SETLK or F_GETLK for a delegated owner. Returns 0 or -errno. -ETIMEDOUT means that
 * krg-locks did not reply in time, and the call can be retried.
 */
int delegate_lock_call(const struct owner *owner, int command, struct flock *range);

/* Locks or unlocks exactly this range for the owner, without blocking. Returns 0 or -errno. */
int set_owner_lock(const struct owner *owner, struct flock range);

enum { MAX_OWNER_RANGES = 256 };
/*
 * Stores the owner's range locks in `ranges` (MAX_OWNER_RANGES entries), as the process has requested them.
 * Returns their number, or -1 if the locks are too many or cannot be listed at the moment.
 */
int list_owner_ranges(const struct owner *owner, struct flock *ranges);

/* Implements describe_locks() of locks.h. The range locks of a file count as pending if `may_move_ranges`. */
size_t describe_owners(unsigned char *into, size_t capacity, bool (*may_move_ranges)(uint64_t node));
/* Implements copy_lock() of locks.h, and also returns the lock's owner in `*owner`. */
int copy_owner_descriptor(uint32_t number, struct lock_copy *lock, struct owner **owner);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_owner_descriptors(int *into, size_t count);
