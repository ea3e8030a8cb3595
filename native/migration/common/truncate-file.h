/*
 * Truncates files to their size at a checkpoint, because a restarted program writes again whatever it
 * appended after the checkpoint. Also provides the checks that keep such a rollback from touching the wrong
 * file.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/*
 * Truncates the file to `size`, using the caller's credentials. `path` must be the path that the kernel
 * reported, so symbolic links are rejected. `inode` identifies the expected file; 0 accepts any inode.
 *
 * A file modified after `since_ms` (milliseconds since the epoch; 0 disables the check) has another writer
 * and is left alone. With `is_dry_run`, only the checks are made.
 *
 * Returns NULL if the file is now at most `size` bytes long. Otherwise returns the reason for leaving the
 * file unchanged, with errno set if a system call failed.
 */
const char *truncate_if_unchanged(const char *path, uint64_t inode, off_t size, int64_t since_ms,
                                  bool is_dry_run);

/*
 * Returns whether a file opened by a supplied path is acceptable: a regular file with the given inode (0
 * accepts any inode). For root, the file must also be owned by root and have a single link. Other users could
 * then have put the file at that path only if they could also have removed the file.
 */
bool is_expected_file(const struct stat *file_stat, uint64_t inode);

/*
 * Opens a regular file, or creates the file if `flags` say so, without following symbolic links, and fills in
 * `file_stat`. Returns the descriptor, or -1 with errno (EPERM if is_expected_file() rejects the file).
 */
int open_expected_file(const char *path, int flags, mode_t mode, struct stat *file_stat);

/*
 * Locks the whole file with `type` (F_RDLCK or F_WRLCK) until the file is closed, which excludes other
 * users of fcntl locks. Returns false immediately if a conflicting lock exists.
 */
bool lock_whole_file(int file, short type);

/* Returns whether the file's size and ctime still match `file_stat`. */
bool is_unchanged_since_stat(int file, const struct stat *file_stat);
