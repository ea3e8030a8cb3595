/*
 * Range locks on a file that belongs to the sandbox (mapped-files.h), in the homefs file server on the home
 * node. Processes lock such a file to coordinate their use of the shared memory, which processes on other
 * nodes cannot see. No process outside the sandbox may therefore get any range lock on the file, not even a
 * read lock. The server holds the *cover*, a write lock on all bytes below SHADOW_OFFSET. The sandbox's
 * processes lock against each other in the *shadow range*: the requested bytes plus SHADOW_OFFSET.
 *
 * A file has a cover exactly if its owners' locks are in the shadow range. Not thread-safe. Every `node` is a
 * FUSE node ID.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Takes the cover, and moves the existing locks to the shadow range without releasing any byte in between.
 * Returns false, and leaves the locks in place, if a process outside the sandbox has a lock on the file.
 * `file` is a descriptor of the file.
 */
bool cover_file(uint64_t node, int file);

/* Moves the locks back to the requested bytes, and drops the cover. */
void uncover_file(uint64_t node);

/* Drops the cover if no process of the sandbox has locks on the file any more. */
void drop_unused_cover(uint64_t node);
