/*
 * Helpers for joining cgroups, including the mapping from a line of /proc/PID/cgroup to that cgroup's
 * cgroup.procs file.
 */
#pragma once
#include "base/files/text-files.h"

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

/*
 * Stores in `path` the cgroup.procs file for a line such as "0::/a/b" (v2) or "4:memory:/a" (v1), based on
 * this process's mounts. Returns false if the hierarchy is not mounted in this mount namespace.
 */
bool cgroup_procs_path(const char *line, char *path, size_t size);

/* Returns whether `text`, such as the contents of /proc/PID/cgroup, contains `line` as a complete line. */
bool has_line(const char *text, const char *line);

/* Moves this process into the cgroup at `directory`. Returns 0, or -1 with errno. */
static inline int join_cgroup(const char *directory) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/cgroup.procs", directory);
    return write_text(path, "0");
}
