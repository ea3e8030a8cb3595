/* What a program appended after it was saved it writes again: its file gets the length that it had. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/*
 * With the rights of this process. `path` is as the kernel had it, so nothing on the way is a link; `inode`
 * is of the file that is meant, 0 of any. One that was changed after `since_ms` (ms since 1970; 0: it does
 * not matter) is not only the program's. Returns why it is left as it is, with errno where that says more;
 * NULL: it is not too long.
 */
const char *truncate_if_unchanged(const char *path, uint64_t inode, off_t size, int64_t since_ms);

/* Whether an open file may be the one with this inode (0: any) of which somebody has told the path: root goes
 * by a name that others may have given to something else only where they could have removed that. */
bool is_expected_file(const struct stat *file_stat, uint64_t inode);

/* Opens a regular file by the path that the kernel had, or makes it. Returns -1 with errno. */
int open_expected_file(const char *path, int flags, mode_t mode, struct stat *file_stat);

/* Locks all of an open file, F_RDLCK or F_WRLCK, until it is closed: SQLite and whoever else locks keeps out.
 * False, without waiting, where somebody has a lock against that. */
bool lock_whole_file(int file, short type);

/* Whether nothing was done to an open file since fstat(2) said this of it. */
bool is_unchanged_since_stat(int file, const struct stat *file_stat);
