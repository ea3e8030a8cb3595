/*
 * Finds the holders of conflicting range locks, in the homefs file server on the home node. The server holds
 * all locks as open file description locks, for which the kernel neither reports a PID nor detects deadlocks.
 * Not thread-safe. Every `node` is a FUSE node ID, and every range is the one that a process has requested.
 */
#pragma once
#include "homefs/home/lock-owners.h"

#include <stddef.h>

/* A request for a range lock. `owner` is the FUSE lock owner, which is the same for all files of a process.
 */
struct wanted_lock {
    uint64_t node, owner;
    struct flock range;
};

/* Returns a process of the sandbox, other than the requester, that holds a conflicting lock, or NULL. */
const struct owner *find_blocker(const struct wanted_lock *wanted);

/*
 * Whether the request can never be granted, because the holder waits, directly or through other processes,
 * for a lock of the requester. `waiting` lists the sandbox's waiting requests. The cycle may include local
 * processes if `follows_local` is set, which costs a read of /proc/locks.
 */
bool is_deadlock(const struct wanted_lock *wanted, const struct wanted_lock *waiting, size_t count,
                 bool follows_local);
