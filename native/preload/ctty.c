/* krg-ctty.so: preloaded into the CRIU of a restore. A controlling terminal is inherited at fork only, and
 * CRIU gives it to a leader of a session when all children of that are there: so the leader takes it here
 * as soon as it is one, from the shim that holds the terminals open until CRIU has them (shim/restore.h).
 * Uses no C library of its own, since it is loaded into the shell and the ld.so that start CRIU too.
 * The shim says what is whose in KRG_LEADERS, KRG_MASTERS and KRG_DETACHED. */
#include "preload/no-libc.h"
#include "preload/unprivileged.h"

#include <asm/ioctls.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <linux/userfaultfd.h>
#include <linux/wait.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <sys/types.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED pid_t setsid(void);
EXPORTED pid_t getpgrp(void);
EXPORTED int ioctl(int fd, unsigned long request, ...);
EXPORTED int open64(const char *path, int flags, ...);
EXPORTED int openat(int directory, const char *path, int flags, ...);
EXPORTED int openat64(int directory, const char *path, int flags, ...);

enum { STEAL_TERMINAL = 1 };

static unsigned masters_taken; /* in the present search for the one with the right index */

/* The number at `*at`, behind which that is then; -1: there is none. */
static long parse_decimal(const char **at) {
    long value = 0;
    if (*at == NULL || **at < '0' || **at > '9') return -1;
    for (; **at >= '0' && **at <= '9'; ++*at) value = value * 10 + (**at - '0');
    return value;
}

static bool skip_separator(const char **at, char separator) {
    if (*at == NULL || **at != separator) return false;
    ++*at;
    return true;
}

/* The number of the terminal of this leader, in "PID:INDEX,..."; -1: it has none, or CRIU's way will do. */
static long leader_terminal_index(long leader) {
    const char *at = preload_getenv("KRG_LEADERS=");
    do {
        long pid = parse_decimal(&at);
        long index = skip_separator(&at, ':') ? parse_decimal(&at) : -1;
        if (pid == leader) return index; /* both -1: there is no list */
    } while (skip_separator(&at, ','));
    return -1;
}

static long open_terminal(long index) {
    char path[32] = "/dev/pts/";
    char *at = path + sizeof "/dev/pts/" - 1;
    long divisor = 1;
    while (index / divisor >= 10) divisor *= 10;
    for (; divisor > 0; divisor /= 10) *at++ = (char)('0' + index / divisor % 10);
    return preload_syscall(SYS_open, (long)path, O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK, 0, 0);
}

/* A leader without its terminal is none that could go on: CRIU then gives up, which is what it does with a
 * setsid that fails. */
pid_t setsid(void) {
    long session = preload_syscall(SYS_setsid, 0, 0, 0, 0);
    long index = session > 0 ? leader_terminal_index(session) : -1;
    if (index < 0) return (pid_t)preload_set_errno(session);
    long fd = open_terminal(index);
    if (fd < 0) return (pid_t)preload_set_errno(fd);
    long result = preload_syscall(SYS_ioctl, fd, TIOCSCTTY, STEAL_TERMINAL, 0);
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return (pid_t)preload_set_errno(result < 0 ? result : session);
}

static bool is_detached(long self) {
    const char *at = preload_getenv("KRG_DETACHED=");
    do
        if (parse_decimal(&at) == self) return true;
    while (skip_separator(&at, ','));
    return false;
}

/* Each restored process asks for it once, and then its children are there: who had let go of the terminal
 * of its session does so again. */
pid_t getpgrp(void) {
    if (is_detached(preload_syscall(SYS_getpid, 0, 0, 0, 0))) {
        long fd = preload_syscall(SYS_open, (long)"/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC, 0, 0);
        if (fd >= 0) preload_syscall(SYS_ioctl, fd, TIOCNOTTY, 0, 0);
        if (fd >= 0) preload_syscall(SYS_close, fd, 0, 0, 0);
    }
    return (pid_t)preload_syscall(SYS_getpgrp, 0, 0, 0, 0);
}

static bool is_ptmx(const char *path) {
    const char *name = path;
    for (; *path != '\0'; path++)
        if (*path == '/') name = path + 1;
    return name[0] == 'p' && name[1] == 't' && name[2] == 'm' && name[3] == 'x' && name[4] == '\0';
}

/* The next of the masters that this process has in "HOLDER;PID:FD,PID:FD...", where they stand in order of
 * their indices; -1: there are no more. */
static long next_master(long *holder) {
    const char *at = preload_getenv("KRG_MASTERS=");
    long self = preload_syscall(SYS_getpid, 0, 0, 0, 0);
    unsigned skipped = 0;
    *holder = parse_decimal(&at);
    if (!skip_separator(&at, ';')) return -1;
    do {
        long pid = parse_decimal(&at);
        long fd = skip_separator(&at, ':') ? parse_decimal(&at) : -1;
        if (pid != self || skipped++ < masters_taken) continue;
        masters_taken++;
        return fd;
    } while (skip_separator(&at, ','));
    return -1;
}

/* The very open file that the holder has, as CRIU would have opened it. */
static long copy_master(long holder, long holder_fd, int flags) {
    long pidfd = preload_syscall(SYS_pidfd_open, holder, 0, 0, 0);
    if (pidfd < 0) return pidfd;
    long fd = preload_syscall(SYS_pidfd_getfd, pidfd, holder_fd, 0, 0);
    preload_syscall(SYS_close, pidfd, 0, 0, 0);
    if (fd < 0) return fd;
    preload_syscall(SYS_fcntl, fd, F_SETFL, flags & (O_APPEND | O_NONBLOCK), 0);
    preload_syscall(SYS_fcntl, fd, F_SETFD, (flags & O_CLOEXEC) != 0 ? FD_CLOEXEC : 0, 0);
    return fd;
}

static long open_at(int directory, const char *path, int flags, long mode) {
    long holder;
    long master = is_ptmx(path) && (flags & O_PATH) == 0 ? next_master(&holder) : -1;
    if (master >= 0) return copy_master(holder, master, flags);
    long fd = preload_syscall(SYS_openat, directory, (long)path, flags, mode);
    if ((flags & (O_CREAT | O_PATH)) != 0) return fd;
    return fd == -EACCES  ? open_after_eacces(directory, path, flags)
           : fd == -ENXIO ? open_after_enxio(path, flags)
                          : fd;
}

int open64(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    long mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(arguments, int) : 0;
    va_end(arguments);
    return (int)preload_set_errno(open_at(AT_FDCWD, path, flags, mode));
}

int openat(int directory, const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    long mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(arguments, int) : 0;
    va_end(arguments);
    return (int)preload_set_errno(open_at(directory, path, flags, mode));
}

int openat64(int directory, const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    long mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(arguments, int) : 0;
    va_end(arguments);
    return (int)preload_set_errno(open_at(directory, path, flags, mode));
}

/* A group whose last process has ended can still be in the foreground, so that nobody is: somebody is in
 * it for a moment. */
static long set_dead_group(int fd, const int *group) {
    /* Without an exit signal: CRIU takes the end of a child for a failure. */
    struct clone_args args = {.set_tid = (unsigned long)group, .set_tid_size = 1};
    long child = preload_syscall(SYS_clone3, (long)&args, sizeof args, 0, 0);
    while (child == 0) preload_syscall(SYS_pause, 0, 0, 0, 0);
    if (child < 0) return child;
    preload_syscall(SYS_setpgid, child, child, 0, 0);
    long result = preload_syscall(SYS_ioctl, fd, TIOCSPGRP, (long)group, 0);
    preload_syscall(SYS_kill, child, SIGKILL, 0, 0);
    preload_syscall(SYS_wait4, child, 0, __WALL, 0);
    return result;
}

/* CRIU opens masters until one has the index it looks for, and then unlocks that one: the next search
 * begins anew. */
int ioctl(int fd, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (request == TIOCSPTLCK) masters_taken = 0;
    if ((unsigned)request == UFFDIO_API) return (int)preload_set_errno(init_userfaultfd(fd, argument));
    long result = preload_syscall(SYS_ioctl, fd, (long)request, (long)argument, 0);
    if (request == TIOCSPGRP && result == -ESRCH) result = set_dead_group(fd, argument);
    return (int)preload_set_errno(result);
}
