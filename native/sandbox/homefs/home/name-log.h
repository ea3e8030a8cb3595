/*
 * Undo log for file names, in the homefs file server on the home node. Records the names that a remote
 * process tree has created, renamed and removed since a savepoint (see savepoints.h). A tree that restarts
 * from the matching checkpoint repeats these operations, and must find the directories as they were. Nothing
 * is logged for a tree before its first savepoint. The server pins a removed file, that is, keeps the file
 * open, so that a rollback can bring the file back.
 */
#pragma once
#include "sandbox/homefs/home/rollback.h"

#include <stdint.h>

/* Allocates the log. See init_undo_log(). */
void init_name_log(void);

/* Pins the logged files and directories again. Call at the start of each worker process. */
void recover_name_log(void);

/*
 * Call with 1 before a request that changes names, and with -1 afterward. Such a change is logged after it is
 * made, so the log is incomplete if a worker process is killed in between.
 */
void count_name_change(int difference);

/*
 * Records that a tree has created `name` in a directory, given as FUSE node ID `parent` and as descriptor
 * `directory`.
 */
void log_creation(uint32_t tree_pid, uint32_t parent, int directory, const char *name);

/*
 * Records that a tree has removed or replaced `name`. `id` is the old file's node ID, which the caller has
 * pinned, or 0 if the file has no ID.
 */
void log_removal(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id);

/*
 * Records that a tree has renamed `name` in the directory with node ID `from`. The new parent is given as
 * node ID `to` and as descriptor `directory`.
 */
void log_rename(uint32_t tree_pid, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name);

/* Checks that roll_back_names() would destroy no other process's work, or else calls stop_rollback(). */
bool check_names(struct rollback *rollback);

/* Reverses the logged changes, newest first. Calls stop_rollback() at the first failure. A dry run only
 * forecasts the result. */
bool roll_back_names(struct rollback *rollback);
