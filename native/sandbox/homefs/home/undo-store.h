/*
 * Storage of the undo log (savepoints.h), in the homefs file server on the home node. A job's server keeps
 * the log in a directory on disk, so that `krg-homefs undo` (undo-command.h) can roll the job back after all
 * processes of the server have died. Any other server keeps the log in shared memory.
 *
 * The directory and its files belong to the user, and are read and written only with the user's credentials.
 * Nothing is synced, so the log is valid only until the home node reboots.
 */
#pragma once
#include "base/privileges/privileges.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Creates the directory for a new log. Call as root; only root may have access to the parent directory. On a
 * failure, as on a full disk, the log stays in memory.
 */
void create_undo_store(const char *path, const struct user *user);

/* Selects the log of a dead server. Returns false if `user` has no log at `path`. Call as root. */
bool reopen_undo_store(const char *path, const struct user *user);

/* Whether this process works on the log of a dead server. */
bool is_log_reopened(void);

/*
 * Returns memory for one part of the log, which all workers share. The memory is zeroed, unless the log is
 * reopened. Call with the user's credentials, before supervise_worker(), and always in the same order.
 */
void *allocate_log(size_t size);

/* Call after the last allocate_log(). Returns whether the whole log is on disk, in this program's format. */
bool seal_undo_store(void);

/* Returns the descriptor of the log's directory, or -1 if the log is in memory. */
int undo_directory(void);

/* Opens a file in the log's directory for reading and writing, and creates the file if necessary. */
int open_undo_file(const char *name);

/* Records that a write to the directory has failed, so that the files lack a change since `savepoint`. */
void mark_store_incomplete(uint64_t savepoint);

/* Whether the files hold all changes since `savepoint`. */
bool is_store_complete(uint64_t savepoint);
