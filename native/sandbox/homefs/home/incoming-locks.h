/*
 * Transfer of file locks during a migration, in the homefs file server on the home node. Tracks the processes
 * that are being restored on the remote node, and the locks that they bring along. Each lock arrives as a
 * copy of the descriptor that has held the lock so far on the home node: the original process's descriptor,
 * or that of the file server for the source node.
 */
#pragma once
#include "sandbox/common/lock-copies.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* Records that the restore of `pid` has started. */
void add_incoming_process(uint32_t pid);

/* Records that the tree of `pid` has a shared writable mapping of a file with this inode number at home. */
void add_incoming_mapping(uint32_t pid, uint64_t inode);
bool is_incoming_mapping(uint32_t pid, uint64_t inode);

/* Records that the restore of `pid` has ended, and closes the process's unclaimed lock descriptors. */
void remove_incoming_process(uint32_t pid);

/* Stores `fd` for claim_lock_copy(). Closes `fd` and returns false if the table is full. */
bool store_lock_copy(const struct lock_copy *lock, int fd);

/*
 * Whether the process is still being restored. During a restore, the process closes files that it has locked,
 * which must not release the locks.
 */
bool is_being_restored(uint32_t pid);

/*
 * Removes and returns the descriptor through which `pid` already holds a lock of this kind on the file.
 * Returns -1 if there is no such descriptor.
 */
int claim_lock_copy(uint32_t pid, enum lock_kind kind, const struct stat *file);
