/*
 * The system call allowlists of krg-restart. No filter can precede the restore, because CRIU and the program
 * would inherit the filter.
 */
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "migration/restart/restart.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/ioctl.h>
#include <sys/resource.h>

/* TCGETS2, which newer versions of glibc use for isatty(3). Its header conflicts with <sys/ioctl.h>. */
static const unsigned GET_TERMIOS2 = 0x802c542a;

/* clang-format off */
void confine_rollback(void) {
    static const struct syscall_rule RULES[] = {
        ALLOW(openat), ALLOW(openat2), ALLOW(unlink), ALLOW(pread64), ALLOW(sendfile), ALLOW(ftruncate),
        ALLOW(fallocate), ALLOW(fsync), ALLOW(getdents64), ALLOW(newfstatat), ALLOW(statx),
        ALLOW(unlinkat), ALLOW_IF(fcntl, 1, F_OFD_SETLK),
    };
    if (!ALLOW_ONLY_SYSCALLS(RULES)) die(EXIT_REFUSED, "%s", failure());
}

void confine_proxy(void) {
    const struct syscall_rule rules[] = {
        ALLOW(kill), ALLOW(wait4), ALLOW(rt_sigtimedwait), ALLOW(signalfd4), ALLOW(getpgid), ALLOW(getpgrp),
        ALLOW(getsid), ALLOW(recvfrom), ALLOW(sendto), ALLOW(close_range), ALLOW_IF_BOTH(prlimit64, 0, 0, 1, RLIMIT_CORE),
        ALLOW_IF(ioctl, 1, TCGETS), ALLOW_IF(ioctl, 1, GET_TERMIOS2), ALLOW_IF(ioctl, 1, TIOCGPGRP),
        ALLOW_IF(ioctl, 1, TIOCSPGRP),
    };
    if (!keep_capabilities(1 << CAP_KILL)) die(EXIT_REFUSED, "cannot drop capabilities: %m");
    if (!ALLOW_ONLY_SYSCALLS(rules)) die(EXIT_REFUSED, "%s", failure());
}
/* clang-format on */
