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
#include "lib/control.h"
#include "lib/frames.h"

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

/*
 * Allocates all parts of the undo log (undo-store.h). Call with the user's credentials, after init_nodes()
 * and before supervise_worker(). Returns whether the log is on disk. If not, the overwritten blocks go to an
 * unnamed file in `temp_directory`.
 */
bool init_undo_log(int temp_directory);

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

/* The rollback of one tree. */
struct rollback {
    uint32_t tree_pid;
    uint64_t savepoint;
    /*
     * The Unix time at which the tree left this server's sandbox, or UINT64_MAX. Later changes are the
     * concern of the file server of the next sandbox.
     */
    uint64_t departed_ms;
    bool is_dry_run; /* see dry-run.h */
    RollbackOutcome outcome;
    char path[PATH_MAX]; /* the file that stopped the rollback */
};

/*
 * Rolls back all of the tree's changes since the savepoint, or else reports why not. No file is changed
 * unless the log is complete and every file passes its check. If a step fails nevertheless, as on a full
 * disk, the remaining records are kept, and the next call continues with them. The result is valid until the
 * next call.
 */
RollbackResult run_rollback(const Rollback *request);

/* Whether the rollback covers a change that `tree_pid` made while `savepoint` was the latest. */
bool is_in_rollback(const struct rollback *rollback, uint32_t tree_pid, uint64_t savepoint);

/*
 * Records why the rollback stops, and returns false. The file is `name` in the FUSE node `id`, or the node
 * itself if `name` is empty.
 */
bool stop_rollback(struct rollback *rollback, RollbackOutcome outcome, uint32_t id, const char *name);

/* Stops serving requests permanently, even in later worker processes. */
void set_fenced(void);

bool is_server_fenced(void);
