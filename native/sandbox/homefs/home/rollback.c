/* The state of one rollback. See rollback.h. */
#include "sandbox/homefs/home/rollback.h"

#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/proc-path.h"

#include <stdio.h>
#include <unistd.h>

bool is_in_rollback(const struct rollback *rollback, uint32_t pid, uint64_t savepoint) {
    return pid == rollback->tree_pid && savepoint >= rollback->savepoint;
}

bool stop_rollback(struct rollback *rollback, RollbackOutcome outcome, uint32_t id, const char *name) {
    char path[PATH_MAX - NAME_MAX - 1] = "";
    int fd = pin_node(id);
    if (fd >= 0 && readlink(proc_path(fd), path, sizeof path - 1) < 0) path[0] = '\0';
    if (fd >= 0) unpin_node(id);
    snprintf(rollback->path, sizeof rollback->path, "%s%s%.*s", path, name[0] ? "/" : "", NAME_MAX, name);
    rollback->outcome = outcome;
    return false;
}
