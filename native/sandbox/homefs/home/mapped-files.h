/*
 * Ownership of files with shared writable mappings, in the homefs file server on the home node. FUSE cannot
 * keep such memory coherent across nodes, so the file belongs to one node at a time.
 *
 * The sandbox (one user's processes on one remote node) claims a file at the first page fault, and owns the
 * file until its last O_RDWR handle is closed. A claim fails while any other process on the home node has
 * the file mapped writable. To mark the file as owned, the server maps the file itself, so that the same
 * check also excludes the other sandboxes. Range locks on an owned file exclude everybody outside the sandbox
 * (shadow-locks.h). A local process can still map or write an owned file. The owner then returns home
 * (recalls.h), and no bytes are lost in the meantime (page-twins.h).
 *
 * Not thread-safe: locks.c calls these functions with its mutex. Every `node` is a FUSE node ID.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Result code: retry shortly, because the conflict should end. */
enum { RETRY_LATER = INT32_MIN + 1 };

/* Records that a process of the tree `tree_pid` has opened the file with O_RDWR. */
void add_mappable_file(uint64_t node, uint32_t tree_pid);

/* Gives up the file, unless the file is still open with O_RDWR. */
void release_mappable_file(uint64_t node);

/* Tries to make the sandbox the file's owner. Returns 0, RETRY_LATER or -MAPPING_CONFLICT. */
int claim_mapped_file(uint64_t node);

/*
 * Call for each writeback of mapped pages. Returns true if the remote cache must drop the file's pages,
 * because the sandbox has written them without being the owner. The mapping then uses pages that were cached
 * before mmap(2) or mprotect(2), and only a new page fault leads to a claim.
 */
bool has_unclaimed_mapping(uint64_t node);

/*
 * Claims the files that migrated processes had mapped at home, as soon as the original processes are gone.
 * Returns the number of files that need another call.
 */
int claim_arrived_files(void);

/*
 * Whether claim_arrived_files() may still claim the file. A claim moves the file's range locks to the shadow
 * range, even while their holders are frozen, so a migration must not hand over these locks yet.
 */
bool has_pending_claim(uint64_t node);

/*
 * Gives up a file whose only users are frozen and about to migrate home. If the migration fails, their next
 * access claims the file again.
 */
void surrender_mapped_file(uint64_t node);

/*
 * Call before the process `pid` locks a range of the file. `has_locks` says whether the process has locked
 * the file before. Returns 0, or -EAGAIN if the file belongs to another node.
 */
int prepare_range_lock(uint64_t node, uint32_t pid, bool has_locks);
