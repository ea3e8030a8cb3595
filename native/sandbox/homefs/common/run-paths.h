/*
 * The parts of the home node's /run that a sandbox gets. The rest of /run describes one machine's services,
 * and stays local to each node. Both ends of krg-homefs derive the same list from the home's files.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

enum { MAX_RUN_PATHS = 4, RUN_PATH_BYTES = 128 };

struct run_paths {
    size_t count;
    char paths[MAX_RUN_PATHS][RUN_PATH_BYTES]; /* relative to /, such as "run/lock" */
};

/*
 * Lists the directory into which /etc/resolv.conf links, and the users' directories.
 * `root` is the home's /. The paths need not exist.
 */
struct run_paths list_run_paths(int root);

/*
 * Creates the mount point for a listed path, with its ancestors, in `run`, a tmpfs that stands in for /run.
 * Returns an O_PATH descriptor, or -1 with errno.
 */
int create_run_mount_point(int run, const char *path, bool is_directory);
