/* Keeps a restricted homefs file server from working in very deep directories. See depth-guard.h. */
#include "homefs/home/depth-guard.h"

#include "homefs/home/exports.h"
#include "homefs/home/proc-path.h"

#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

enum { MAX_DEPTH = 128 };

static bool is_mount_root(int directory) {
    struct statx status;
    return statx(directory, "", AT_EMPTY_PATH, 0, &status) == 0 &&
           (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

bool is_within_depth_limit(int directory) {
    if (!is_server_restricted()) return true;
    char path[PATH_MAX];
    const ssize_t length = readlink(proc_path(directory), path, sizeof path);
    /* A directory that has been moved out of its export has the path "/", whatever its depth. */
    if (length == 1) return is_mount_root(directory);
    int depth = 0;
    for (ssize_t i = 0; i < length; i++) depth += path[i] == '/';
    return length > 0 && depth <= MAX_DEPTH;
}
