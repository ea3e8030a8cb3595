/* Keeps recreated deleted files in a private directory, in krg-ctty.so. See ghost-directories.c. */
#pragma once
#include <stdbool.h>

/* Creates the directory of `path` if `path` names a ghost. Call before creating a file. Returns 0 or -errno.
 */
long prepare_ghost_directory(const char *path);

/* Whether the last component of `path` is the name of a ghost or of its directory. */
bool is_ghost_path(const char *path);

/* Records the file for open_latest_ghost() if `path` names a ghost. `fd` is the result of creating `path`. */
void remember_ghost(long fd, const char *path);

/*
 * Opens with O_PATH the ghost that this process has just created, and follows no link in its place. Returns a
 * descriptor or -errno, and -EACCES if another file has replaced a regular ghost.
 */
long open_latest_ghost(int directory, const char *path);
