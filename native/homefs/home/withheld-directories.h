/*
 * The directories whose contents `krg-homefs export` never exports as a whole: the user's home directory,
 * which holds the login scripts, and the temporary directories (temp-broker.h). A bind mount gives such a
 * directory a second path, so all paths are collected from the mount table.
 */
#pragma once
#include <stdbool.h>

/*
 * Adds a directory. `own_proc` is a descriptor of /proc/self. Call with the user's file system credentials.
 * Returns false with errno.
 */
bool withhold_directory(int own_proc, const char *path);

/* Whether the canonical `path` is a withheld directory or contains one. */
bool contains_withheld_directory(const char *path);

/* Whether `path` is `directory` or lies below `directory`. Both paths must be canonical. */
bool is_below(const char *path, const char *directory);
