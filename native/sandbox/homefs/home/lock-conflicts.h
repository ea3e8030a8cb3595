/*
 * Finds the holders of conflicting range locks, in the homefs file server on the home node. The server holds
 * all locks as open file description locks, for which the kernel neither reports a PID nor detects deadlocks.
 * Not thread-safe. Every `node` is a FUSE node ID, and every range is the one that a process has requested.
 */
#pragma once
#include "sandbox/homefs/home/lock-owners.h"

#include <stddef.h>

/* A request for a range lock. `owner` is the FUSE lock owner, which is the same for all files of a process.
 */
struct wanted_lock {
    uint64_t node, owner;
    struct flock range;
};

/* Returns a process of the sandbox, other than the requester, that holds a conflicting lock, or NULL. */
const struct owner *find_blocker(const struct wanted_lock *wanted);

/* Whether the FUSE lock owner may hold a range lock on any file. */
bool holds_range_lock(uint64_t owner);

/* A chain of processes, each of which waits for a lock of the next process. */
struct lock_chain {
    /* The request at the start: its FUSE request ID, and when the request began to wait. */
    uint64_t request;
    long long since_us;
    uint32_t steps;
    struct wanted_lock next; /* the request of the last process */
};

enum chain_end {
    CHAIN_ENDS,
    CHAIN_CLOSES, /* a deadlock */
    CHAIN_LEAVES, /* the holder of `next` may be in another sandbox */
};

/*
 * Extends the chain as far as possible. `origin` is the request at the chain's start, or NULL if that request
 * belongs to another sandbox. `waiting` lists the sandbox's waiting requests. The chain may include local
 * processes if `follows_local` is set, which costs a read of /proc/locks.
 */
enum chain_end follow_chain(struct lock_chain *chain, const struct wanted_lock *origin,
                            const struct wanted_lock *waiting, size_t count, bool follows_local);
