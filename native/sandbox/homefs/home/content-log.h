/*
 * Undo log for file contents, in the homefs file server on the home node. Keeps the lengths of the files
 * that a remote process tree has changed since a savepoint (see savepoints.h), and the blocks that the tree
 * has overwritten. A tree that restarts from the matching checkpoint must find the old contents.
 *
 * A "foreign" change is a change by any process outside the tree. A rollback would destroy foreign changes,
 * so blocks are saved only for files in which fanotify can detect such changes.
 */
#pragma once
#include "sandbox/homefs/home/rollback.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

enum { END_OF_FILE = INT64_MAX };

/* Allocates the log, and opens the file for the saved blocks. See init_undo_log(). */
void init_content_log(int temp_directory);

/* Rebuilds the index and pins the logged files. Call at the start of each worker process. */
void recover_content_log(void);

int content_store_descriptor(void);

/*
 * Call before a tree overwrites the bytes [from, to) of an open file, or truncates the file at `from` (`to`
 * is END_OF_FILE). For an append, both are END_OF_FILE. The file is identified by its descriptor, never by
 * data from the remote node.
 */
void log_overwrite(uint32_t tree_pid, int file, uint64_t from, uint64_t to);

/* Records that a tree has created a file, so that the file has no old contents to save. */
void log_new_file(uint32_t tree_pid, const struct stat *file);

/*
 * Call after every change announced by log_overwrite() or log_time_change(). Records the new size and
 * mtime; any other value found later indicates a foreign change.
 */
void finish_file_change(uint32_t tree_pid, int file);

/* Call before a tree sets a file's mtime. Logs the old mtime of the user's own writable regular file. */
void log_time_change(uint32_t tree_pid, int file);

/*
 * Drops a file's records. Call when the tree has removed the file's last name and the name log (name-log.h)
 * does not retain the file.
 */
void forget_contents(uint32_t tree_pid, const struct stat *file);

/*
 * Records a change to a file or its name, which is foreign to every tree except `tree_pid`. Pass NO_TREE for
 * a process outside the sandbox, and a NULL `file` if any file may have changed.
 */
void log_foreign_change(uint32_t tree_pid, const struct stat *file);

/* Whether a foreign change has followed since the tree created or changed the file. */
bool has_foreign_changes(const struct rollback *rollback, const struct stat *file);

/* Checks that roll_back_contents() would destroy no foreign change, or else calls stop_rollback(). */
bool check_contents(struct rollback *rollback);

/* Restores the blocks and lengths, newest first. Calls stop_rollback() at the first failure. A dry run only
 * forecasts the result. */
bool roll_back_contents(struct rollback *rollback);
