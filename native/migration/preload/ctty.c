/*
 * krg-ctty.so is preloaded into `criu restore` by the shim (the parent of a migrated process on the remote
 * node). This file restores controlling terminals. Its wrappers of open and ioctl also call the workarounds
 * for an unprivileged CRIU (unprivileged.h).
 *
 * A process inherits its controlling terminal only at fork, but CRIU gives the terminal to a session leader
 * after all of the leader's children exist. This library therefore makes the leader acquire the terminal
 * directly in setsid(). The shim creates the terminals and holds them open until CRIU has taken them
 * (guests/shim/restore.h). The shim describes which process gets which terminal in KRG_LEADERS, KRG_MASTERS
 * and KRG_DETACHED.
 *
 * The library links no C library, because it is also loaded into the shell and the ld.so that start CRIU.
 */
#include "base/system/no-libc.h"
#include "migration/common/trusted-links.h"
#include "migration/preload/ghost-directories.h"
#include "migration/preload/inotify-flags.h"
#include "migration/preload/planted-paths.h"
#include "migration/preload/unprivileged.h"

#include <asm/ioctls.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/memfd.h>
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

static unsigned masters_taken; /* masters handed out in CRIU's current search for a pty index */

/* Parses a decimal number and advances `*at` past it. Returns -1 if no number is present. */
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

/*
 * Looks up the /dev/pts index of the leader's terminal in KRG_LEADERS ("PID:INDEX,..."). Returns -1 if the
 * leader has no terminal, or if CRIU's own handling is sufficient.
 */
static long leader_terminal_index(long leader) {
    const char *at = preload_getenv("KRG_LEADERS=");
    do {
        long pid = parse_decimal(&at);
        long index = skip_separator(&at, ':') ? parse_decimal(&at) : -1;
        if (pid == leader) return index;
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

/*
 * Creates the session and acquires its controlling terminal. A leader cannot continue without its terminal,
 * so a failure is reported as a failure of setsid, which makes CRIU abort the restore.
 */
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

/*
 * CRIU calls getpgrp once in each restored process, after the process's children exist. A process that had
 * given up its session's terminal (listed in KRG_DETACHED) gives it up again at this point.
 */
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

/*
 * Returns the shim's descriptor for this process's next pty master, or -1 if none remains. KRG_MASTERS has
 * the form "HOLDER;PID:FD,PID:FD...", ordered by pty index. Sets `*holder` to the PID of the shim, which
 * holds the masters.
 */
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

/*
 * Duplicates the shim's open pty master, and applies the flags with which CRIU tried to open ptmx. Returns
 * a descriptor or -errno.
 */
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
    if (is_user_setting_login_uid(directory, path, flags))
        return preload_syscall(SYS_memfd_create, (long)"discarded", MFD_CLOEXEC, 0, 0);
    long holder;
    long master = is_ptmx(path) && (flags & O_PATH) == 0 ? next_master(&holder) : -1;
    if (master >= 0) return copy_master(holder, master, flags);
    long error = (flags & O_CREAT) != 0 ? prepare_ghost_directory(path) : 0;
    if (error != 0) return error;
    long fd = open_via_trusted_links(directory, path, flags, mode);
    if ((flags & O_CREAT) != 0) remember_ghost(fd, path);
    if ((flags & (O_CREAT | O_PATH)) != 0) return fd;
    /* CRIU first opens each named pipe with exactly these flags. */
    if (fd >= 0 && flags == O_RDWR) return reject_planted_pipe(fd, directory, path);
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

/*
 * Sets a foreground process group whose last process has exited. A terminal can be in that state, but
 * TIOCSPGRP rejects such a group, so a temporary process with the group's ID is created for the call.
 */
static long set_dead_group(int fd, const int *group) {
    /* No exit signal, because CRIU treats the exit of a child as a failure. */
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

/*
 * CRIU opens pty masters until one has the wanted index, and then unlocks that master with TIOCSPTLCK. That
 * request therefore ends one search, and the next search starts from the first master.
 */
int ioctl(int fd, unsigned long request, ...) {
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (request == TIOCSPTLCK) masters_taken = 0;
    if (request == INOTIFY_IOC_SETNEXTWD)
        return (int)preload_set_errno(set_next_watch(fd, (int)(long)argument));
    if ((unsigned)request == UFFDIO_API) return (int)preload_set_errno(init_userfaultfd(fd, argument));
    long result = preload_syscall(SYS_ioctl, fd, (long)request, (long)argument, 0);
    if (request == TIOCSPGRP && result == -ESRCH) result = set_dead_group(fd, argument);
    return (int)preload_set_errno(result);
}
