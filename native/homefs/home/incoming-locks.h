/*
 * Transfer of file locks during a migration, in the homefs file server on the home node. Tracks the processes
 * that are being restored on the remote node, and the locks that they bring along. Each lock arrives as a
 * copy of the descriptor that holds the lock at the migration's source.
 */
#pragma once
#include "lib/frames.h"
#include "lib/lock-copies.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/*
 * Opens the abstract socket over which lock descriptors are exchanged. Only root can obtain descriptors
 * there. Call as root, before supervise_worker(). Returns false with errno.
 */
bool open_lock_listener(const char *address);

/* Starts the thread that sends and receives lock descriptors. */
void start_lock_listener(void);

int lock_listener_descriptor(void);

/* Handles FRAME_MIGRATION_BEGIN and FRAME_MIGRATION_END from the agent. */
void handle_migration_frame(const struct frame *frame);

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
