/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Restores IN_ONESHOT and IN_EXCL_UNLINK of
 * inotify watches, which agent/platform/criu/image-inotify.ts has appended to the numbers of the watches.
 * CRIU adds all watches of one instance before it creates the next instance.
 */
#include "migration/preload/inotify-flags.h"

#include "base/system/no-libc.h"

#include <features.h> /* sys/inotify.h omits this header in a freestanding build */
#include <stdbool.h>
#include <sys/inotify.h>
#include <sys/syscall.h>

#define EXPORTED __attribute__((visibility("default")))

enum { ENCODED_MARKER = 1 << 30, ONESHOT_BIT = 1, EXCL_UNLINK_BIT = 2, FLAG_BITS = 2 };

static bool is_encoded; /* whether the current instance has encoded watch numbers */
static int next_flag_bits;

EXPORTED int inotify_init1(int flags) {
    is_encoded = (flags & ENCODED_MARKER) != 0;
    return (int)preload_set_errno(preload_syscall(SYS_inotify_init1, flags & ~ENCODED_MARKER, 0, 0, 0));
}

long set_next_watch(int fd, int number) {
    next_flag_bits = is_encoded ? number & (ONESHOT_BIT | EXCL_UNLINK_BIT) : 0;
    return preload_syscall(SYS_ioctl, fd, INOTIFY_IOC_SETNEXTWD, is_encoded ? number >> FLAG_BITS : number,
                           0);
}

/* CRIU compares the result with the number in the images, so the result is encoded too. */
EXPORTED int inotify_add_watch(int fd, const char *path, unsigned mask) {
    if ((next_flag_bits & ONESHOT_BIT) != 0) mask |= IN_ONESHOT;
    if ((next_flag_bits & EXCL_UNLINK_BIT) != 0) mask |= IN_EXCL_UNLINK;
    long number = preload_syscall(SYS_inotify_add_watch, fd, (long)path, mask, 0);
    return (int)preload_set_errno(is_encoded && number >= 0 ? number << FLAG_BITS | next_flag_bits : number);
}
