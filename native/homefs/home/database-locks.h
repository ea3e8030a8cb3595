/*
 * Locking for SQLite databases in WAL mode and for LMDB databases, in the homefs file server on the home
 * node. The processes that use such a database share memory through a mapped file, which works only within
 * one node. A sandbox (one user's processes on one remote node) therefore uses a database exclusively or not
 * at all, and the side that comes second gets "database is locked". Every `node` parameter is a FUSE node ID.
 */
#pragma once
#include "homefs/home/lock-owners.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>

/* Result code: retry shortly, because a process at home is about to release its lock. */
enum { RETRY_LATER = INT32_MIN + 1 };

/*
 * Call before a process in the sandbox locks `range` of a file. Acquires the database if the range is one of
 * a database's lock bytes, and adjusts `range` to the bytes that must really be locked. `has_locks` says
 * whether the process already holds locks on the file. Returns 0, RETRY_LATER, or -EAGAIN (for LMDB also
 * -EDEADLK) if the database is in use outside the sandbox.
 */
int prepare_database_lock(uint64_t node, uint32_t pid, bool has_locks, struct flock *range);

/*
 * Adjusts `range` before an F_GETLK query. Returns true if any lock found there excludes the whole sandbox,
 * and must therefore be reported as a write lock.
 */
bool prepare_database_query(uint64_t node, struct flock *range);

/* Call when a process has no more locks on the file. Releases the database if no other process has any. */
void release_database(uint64_t node);

/*
 * Prepares the open file through which the sandbox locks an LMDB database for a process that migrates home.
 * The process shares the database with other processes at home as soon as the sandbox releases the database.
 */
void return_lmdb_to_home(struct owner *environment);
