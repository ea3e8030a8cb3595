/*
 * Undo log for appends, in the homefs file server on the home node. Records the length that each file had at
 * a savepoint, which marks a checkpoint of a remote process tree (see savepoints.h). A rollback truncates the
 * files, because a tree that restarts from the checkpoint appends the same data again.
 */
#pragma once
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Allocates the log in shared memory. Call before supervise_worker(). */
void init_append_log(void);

/* Records that a tree has appended `size` bytes to the open `file`, whose previous status was `before`. */
void log_append(uint32_t tree_pid, int file, const struct stat *before, size_t size);

/*
 * Drops a file's records. Call when the tree has removed the file's last name and the name log (name-log.h)
 * does not retain the file.
 */
void forget_appends(uint32_t tree_pid, const struct stat *file);

/*
 * Pins the logged files again (pin_node() in inodes.h), which keeps each file open. Call at the start of
 * each worker process.
 */
void recover_append_log(void);

/* Truncates the files of the trees that are being rolled back, unless another writer has appended since. */
void roll_back_appends(void);
