/*
 * Undo log for file contents, in the homefs file server on the home node. Keeps the blocks that a remote
 * process tree has overwritten since a savepoint (see savepoints.h), because a tree that restarts from the
 * matching checkpoint must find the old contents.
 *
 * A "foreign" change is a change by any process outside the tree. A rollback would destroy foreign changes,
 * so blocks are saved only for files in which fanotify can detect such changes.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

enum { END_OF_FILE = INT64_MAX };

/*
 * Creates the log in shared memory, and the file for the saved blocks in `store_directory`. Call with the
 * user's credentials, so that the disk space is charged to the user.
 */
void init_content_log(int store_directory);

/* Rebuilds the index and pins the logged files. Call at the start of each worker process. */
void recover_content_log(void);

int content_store_descriptor(void);

/*
 * Call before a tree overwrites the bytes [from, to) of an open file, or truncates the file at `from` (`to`
 * is END_OF_FILE). The file is identified by its descriptor, never by data from the remote node.
 */
void log_overwrite(uint32_t tree_pid, int file, uint64_t from, uint64_t to);

/* Records that a tree has created a file, so that the file has no old contents to save. */
void log_new_file(uint32_t tree_pid, const struct stat *file);

/*
 * Call after every change announced by log_overwrite() or log_growth(). Records the new mtime; any other
 * mtime found later indicates a foreign change.
 */
void finish_file_change(uint32_t tree_pid, int file);

/*
 * Call before a tree appends to a file or sets the file's mtime. Returns false if this log does not track the
 * file's length, in which case the append log (append-log.h) must track the length.
 */
bool log_growth(uint32_t tree_pid, int file);

bool is_same_time(const struct timespec *left, const struct timespec *right);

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

/*
 * Whether the log has a record of this tree for the file, and no foreign change has followed. See
 * roll_back_contents() for `departed_ms`.
 */
bool is_changed_only_by(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms);

/* Whether a foreign change has followed since the tree created or overwrote the file. */
bool has_foreign_changes(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms);

/*
 * Transfers the latest record of the size and mtime of a removed `file` to the identical `copy` that has
 * replaced the file.
 */
void log_replacement(const struct stat *file, const struct stat *copy);

/*
 * Restores the overwritten blocks of the trees that are being rolled back. Call before the rollback of
 * appends and names. `departed_ms` is the Unix time at which the trees left this sandbox; later changes are
 * the concern of the file servers of their next sandboxes.
 */
void roll_back_contents(uint64_t departed_ms);
