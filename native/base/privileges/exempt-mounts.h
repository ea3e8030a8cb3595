/*
 * Mount calls that a guest's seccomp filter (notify-filter.h) lets pass, for krg's process tools and CRIU's
 * probes. The filter protects programs whose security depends on their mounts. krg's mounts hide nothing, and
 * need no such protection. Any program can claim the exemption, and gains only mounts that homefs may detach.
 */
#pragma once
#include <sys/syscall.h>
#include <unistd.h>

/* Passed as the sixth argument, which none of these calls uses. */
enum { MOUNT_EXEMPTION = 0x6b72676d };

static inline int exempt_unshare(long flags) {
    return (int)syscall(SYS_unshare, flags, 0L, 0L, 0L, 0L, (long)MOUNT_EXEMPTION);
}

static inline int exempt_mount(const char *source, const char *target, const char *type, unsigned long flags,
                               const char *options) {
    return (int)syscall(SYS_mount, source, target, type, flags, options, (long)MOUNT_EXEMPTION);
}

static inline int exempt_chroot(const char *path) {
    return (int)syscall(SYS_chroot, path, 0L, 0L, 0L, 0L, (long)MOUNT_EXEMPTION);
}
