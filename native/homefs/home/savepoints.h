/*
 * Rollback state of each remote process tree, in the homefs file server on the home node. A savepoint is an
 * increasing number that the agent sets when a tree is checkpointed or arrives with a checkpoint. Only trees
 * with a savepoint have their file changes logged. Each tree is rolled back separately, and treats changes by
 * other trees like changes by local processes.
 *
 * A tree is identified by the PID of its root process, which the remote end puts into each FUSE request (see
 * homefs/protocol.h).
 */
#pragma once
#include "lib/frames.h"

#include <stdbool.h>
#include <stdint.h>

/* Allocates the state in shared memory. Call before supervise_worker(). */
void init_savepoints(void);

/* Handles FRAME_SAVEPOINT, which the agent sends while the tree is frozen. */
void handle_savepoint_frame(const struct frame *frame);

/* Returns the most recent savepoint of any tree, or 0. */
uint64_t latest_savepoint(void);

bool has_savepoint(uint32_t tree_pid);

/*
 * Whether the tree's overwrites and name changes must be logged now. False if a rollback to the latest
 * savepoint is already impossible.
 */
bool is_undo_logged(uint32_t tree_pid);

/*
 * Records that the tree's changes since `savepoint` cannot all be rolled back. A partial rollback would be
 * worse than none, so a rollback to this or an earlier savepoint only removes data appended to files.
 */
void mark_unrecoverable(uint32_t tree_pid, uint64_t savepoint);

/* Calls mark_unrecoverable() for every tree, with the latest savepoint. */
void mark_all_unrecoverable(void);

/*
 * Records that one of the tree's changes since `savepoint` cannot be rolled back, but that rolling back the
 * others is still useful.
 */
void mark_incomplete(uint32_t tree_pid, uint64_t savepoint);

/* Starts the rollback that the agent requested with FRAME_FENCE or FRAME_ROLLBACK. */
void begin_rollback(const Rollback *request);

/* Returns the savepoint to which the tree is being rolled back, or 0 if the tree is not being rolled back. */
uint64_t rollback_target(uint32_t tree_pid);

/* Whether the current rollback covers a change that the tree made while `savepoint` was the latest. */
bool is_in_rollback(uint32_t tree_pid, uint64_t savepoint);

/* Whether the tree's current rollback is impossible; see mark_unrecoverable(). */
bool is_unrecoverable(uint32_t tree_pid);

/* Counts a change that the current rollback leaves in place. */
void count_skipped_change(uint32_t tree_pid);

/*
 * Replies to the agent's frame of this `type` with the number of changes left in place for each tree in
 * `request`.
 */
void finish_rollback(uint8_t type, const Rollback *request);

/* Stops serving requests permanently, even in later worker processes. */
void set_fenced(void);

bool is_server_fenced(void);
