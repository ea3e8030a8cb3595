/* Mounts that belong to no mount namespace. See detached-mounts.h. */
#include "migration/criu/detached-mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool set_number(int context, const char *option, unsigned value) {
    char text[16];
    snprintf(text, sizeof text, "%u", value);
    return syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, option, text, 0) == 0;
}

int create_detached_tmpfs(uid_t uid, gid_t gid, unsigned size_bytes) {
    int context = (int)syscall(SYS_fsopen, "tmpfs", FSOPEN_CLOEXEC), root = -1;
    if (context < 0) return -1;
    if (set_number(context, "uid", uid) && set_number(context, "gid", gid) &&
        (size_bytes == 0 || set_number(context, "size", size_bytes)) &&
        syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "mode", "0700", 0) == 0 &&
        syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
        root = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC,
                            MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC);
    int error = errno;
    close(context);
    errno = error;
    return root;
}

int open_detached(const char *path) {
    return (int)syscall(SYS_open_tree, AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
}
