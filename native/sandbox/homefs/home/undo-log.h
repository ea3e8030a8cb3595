/*
 * The undo log of the homefs file server on the home node as a whole: the savepoints (savepoints.h), the
 * logs of contents and of names (content-log.h, name-log.h), and the inodes that those logs refer to.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>

/*
 * Allocates all parts of the undo log (undo-store.h). Call with the user's credentials, after init_nodes()
 * and before supervise_worker(). Returns whether the log is on disk. If not, the overwritten blocks go to an
 * unnamed file in `temp_directory`.
 */
bool init_undo_log(int temp_directory);

/*
 * Rolls back all of the tree's changes since the savepoint, or else reports why not. No file is changed
 * unless the log is complete and every file passes its check. If a step fails nevertheless, as on a full
 * disk, the remaining records are kept, and the next call continues with them. The result is valid until the
 * next call.
 */
RollbackResult run_rollback(const Rollback *request);
