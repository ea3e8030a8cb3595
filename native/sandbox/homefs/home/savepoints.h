/*
 * Rollback state of each remote process tree, in the homefs file server on the home node. A savepoint is an
 * increasing number that the agent sets when a tree is checkpointed or arrives with a checkpoint. Only trees
 * with a savepoint have their file changes logged. Each tree is rolled back separately, and treats changes by
 * other trees like changes by local processes.
 *
 * A tree is identified by the PID of its root process, which the remote end puts into each FUSE request (see
 * sandbox/homefs/common/protocol.h).
 */
#pragma once
#include "base/agent/control.h"
#include "base/agent/frames.h"

#include <stdbool.h>
#include <stdint.h>

/* Allocates the table of trees. See init_undo_log(). */
void init_savepoints(void);

/* Handles FRAME_SAVEPOINT, which the agent sends while the tree is frozen. */
void handle_savepoint_frame(const struct frame *frame);

/* Returns the most recent savepoint of any tree, or 0. */
uint64_t latest_savepoint(void);

/* Returns the tree's most recent savepoint, or 0. */
uint64_t last_savepoint_of(uint32_t tree_pid);

/*
 * Whether the tree's changes must be logged now. False if a rollback to the latest
 * savepoint is already impossible.
 */
bool is_undo_logged(uint32_t tree_pid);

/* Whether the undo log has all of the tree's changes since `savepoint`. */
bool is_log_complete(uint32_t tree_pid, uint64_t savepoint);

/*
 * Records that the undo log lacks one of the tree's changes since `savepoint`. A partial rollback would be
 * worse than none, so a rollback to this or an earlier savepoint is refused. Calls request_checkpoint().
 */
void mark_unrecoverable(uint32_t tree_pid, uint64_t savepoint);

/* Calls mark_unrecoverable() for every tree, with the latest savepoint. */
void mark_all_unrecoverable(void);

/* Like mark_unrecoverable(), for a change that would also follow a new checkpoint. Requests no checkpoint. */
void mark_unloggable(uint32_t tree_pid);

/*
 * Asks the agent for a new checkpoint of the tree, unless the tree has got a later savepoint than
 * `savepoint`. Sends at most one request per savepoint of the tree.
 */
void request_checkpoint(uint32_t tree_pid, uint64_t savepoint);

/*
 * Sends the requests of request_checkpoint(). The caller must hold no lock, because a handler of the agent's
 * frames holds the connection while it waits for other locks.
 */
void send_checkpoint_requests(void);

/* Stops serving requests permanently, even in later worker processes. */
void set_fenced(void);

bool is_server_fenced(void);
