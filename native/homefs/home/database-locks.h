/* SQLite's databases with journal_mode=wal, and LMDB's. Their programs share memory through a file, which
 * works on one node only: so a room has a database for itself or not at all. Whoever comes second hears
 * "database is locked". */
#pragma once
#include "homefs/home/lock-owners.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>

/* The home's own programs must have let go first. */
enum { RETRY_LATER = INT32_MIN + 1 };

/* Before a program of the room locks `range` of a file, which becomes the range to lock. `is_known`: it has
 * had locks there. Returns 0, -EAGAIN when others have the database, or NOT_YET. */
int prepare_database_lock(uint64_t node, uint32_t pid, bool has_locks, struct flock *range);

/* The same before it asks who has a lock there. True: any that is found keeps the room out altogether. */
bool prepare_database_query(uint64_t node, struct flock *range);

/* A program has no locks on this file any more. */
void release_database(uint64_t node);

/* The open file by which the room has an LMDB database goes home with a program, which then shares it with
 * others there: as soon as the room has let go. */
void return_lmdb_to_home(struct owner *environment);
