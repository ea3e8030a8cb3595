/* Keeps recreated deleted files in a private directory, in krg-ctty.so. See ghost-directories.c. */
#pragma once

/* Creates the directory of `path` if `path` names a ghost. Call before creating a file. Returns 0 or -errno.
 */
long prepare_ghost_directory(const char *path);
