/* The mount namespace of a sandbox without homefs. See nosuid-mounts.h. */
#include "sandbox/netproxy/remote/nosuid-mounts.h"

#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { RECURSIVE = 0x8000 /* AT_RECURSIVE */ };

static bool change_mounts(const char *path, struct mount_attr change) {
    return syscall(SYS_mount_setattr, AT_FDCWD, path, RECURSIVE, &change, sizeof change) == 0;
}

/* Keeps the node's later mounts below `path` out of this namespace. Succeeds if `path` does not exist. */
static bool freeze_mounts(const char *path) {
    if (syscall(SYS_mount, path, path, NULL, MS_BIND | MS_REC, NULL) != 0) return errno == ENOENT;
    return change_mounts(path, (struct mount_attr){.propagation = MS_PRIVATE});
}

bool enter_nosuid_mounts(void) {
    /* Each automatic update of a base snap mounts another setuid copy of su. */
    bool ok = unshare(CLONE_NEWNS) == 0 && change_mounts("/", (struct mount_attr){.propagation = MS_SLAVE}) &&
              freeze_mounts("/snap") && freeze_mounts("/var/lib/snapd/snap") &&
              change_mounts("/", (struct mount_attr){.attr_set = MOUNT_ATTR_NOSUID});
    return ok || fail("cannot disable setuid programs in the sandbox: %m");
}
