/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Works around operations that the kernel denies
 * when CRIU runs with an ordinary user's credentials.
 *
 * Post-copy (memory that arrives after the restore) needs a userfaultfd, which the system call grants only
 * with CAP_SYS_PTRACE. This library gets one from /dev/userfaultfd instead, which the shim (the root-owned
 * parent of the restored process) has opened as descriptor KRG_UFFD. The userfaultfd's fork events also need
 * CAP_SYS_PTRACE. krg-pages has that capability and enables the events as soon as it receives the
 * userfaultfd, and the restored process waits until then.
 */
#include "migration/preload/unprivileged.h"

#include "base/privileges/exempt-mounts.h"
#include "base/system/no-libc.h"
#include "migration/common/trusted-links.h"
#include "migration/preload/own-files.h"
#include "migration/preload/private-sockets.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/ioctl.h>
#include <linux/magic.h>
#include <linux/prctl.h>
#include <linux/userfaultfd.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <time.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED long syscall(long number, ...);
EXPORTED int close(int fd);
EXPORTED int fchdir(int fd);
EXPORTED int connect(int fd, const struct sockaddr *address, socklen_t size);

#ifndef USERFAULTFD_IOC_NEW
#define USERFAULTFD_IOC_NEW _IO(0xAA, 0x00)
#endif

enum { PAGE = 4096, RETRY_NS = 20000, MAX_RETRIES = 100000 };

static bool uses_postcopy;
static int pending_uffd = -1; /* userfaultfd on which krg-pages has yet to call UFFDIO_API */

bool is_user_setting_login_uid(int directory, const char *path, int flags) {
    static const char NAME[] = "loginuid";
    struct statfs system;
    for (size_t i = 0; i < sizeof NAME; i++)
        if (path[i] != NAME[i]) return false;
    return (flags & O_ACCMODE) != O_RDONLY && preload_syscall(SYS_getuid, 0, 0, 0, 0) != 0 &&
           preload_syscall(SYS_fstatfs, directory, (long)&system, 0, 0) == 0 &&
           system.f_type == PROC_SUPER_MAGIC;
}

/*
 * Returns the number in an environment variable that the shim has set, or -1 if the variable is unset, as
 * when CRIU runs as root.
 */
static long read_env_number(const char *variable) {
    const char *digit = preload_getenv(variable);
    long value = 0;
    if (digit == NULL) return -1;
    for (; *digit >= '0' && *digit <= '9'; digit++) value = value * 10 + (*digit - '0');
    return value;
}

/* Returns the descriptor number that follows `prefix` in `path`, or -1 if the path has another form. */
static long parse_fd_suffix(const char *prefix, const char *path) {
    long fd = 0;
    while (*prefix != '\0')
        if (*path++ != *prefix++) return -1;
    for (; *path >= '0' && *path <= '9'; path++) fd = fd * 10 + (*path - '0');
    return *path == '\0' ? fd : -1;
}

static long copy_descriptor(long fd, int flags) {
    return preload_syscall(SYS_fcntl, fd, (flags & O_CLOEXEC) != 0 ? F_DUPFD_CLOEXEC : F_DUPFD, 0, 0);
}

/* CRIU opens its image directory as ".", and the directory of the previous pre-copy round as "parent". */
static bool is_image_directory(int directory, const char *path) {
    const char *name = directory == AT_FDCWD ? "." : "parent";
    while (*name != '\0' && *name == *path) name++, path++;
    return *name == *path;
}

/*
 * CRIU reopens inherited descriptors through /proc/self/fd, which checks the file's permissions. That fails
 * for pipes, terminals and files that root gave to a program at its start, so such a descriptor is duplicated
 * instead. The user may not list an image directory, and CRIU only opens files relative to that directory.
 */
long open_after_eacces(int directory, const char *path, int flags) {
    long inherited_fd = parse_fd_suffix("/proc/self/fd/", path);
    if (inherited_fd >= 0) return copy_descriptor(inherited_fd, flags);
    if (is_image_directory(directory, path))
        return open_via_trusted_links(directory, path, O_PATH | O_DIRECTORY, 0);
    return reopen_own_file(open_via_trusted_links(directory, path, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0),
                           flags);
}

/*
 * CRIU tries to reopen the descriptor through "fd/N" in the process's /proc directory. Sockets cannot be
 * reopened, so the descriptor is duplicated instead.
 */
long open_after_enxio(const char *path, int flags) {
    struct stat status;
    long inherited_fd = parse_fd_suffix("fd/", path);
    if (inherited_fd < 0 || preload_syscall(SYS_fstat, inherited_fd, (long)&status, 0, 0) != 0 ||
        !S_ISSOCK(status.st_mode))
        return -ENXIO;
    preload_syscall(SYS_fcntl, inherited_fd, F_SETFL, flags & O_NONBLOCK, 0);
    return copy_descriptor(inherited_fd, flags);
}

/*
 * Ignores EACCES if the target is already the working directory. When the user may not enter a process's
 * working directory, CRIU's root-owned parent moves CRIU there before the first process is created, and every
 * restored process inherits that directory.
 */
int fchdir(int fd) {
    struct stat target, cwd;
    long result = preload_syscall(SYS_fchdir, fd, 0, 0, 0);
    if (result == -EACCES && preload_syscall(SYS_fstat, fd, (long)&target, 0, 0) == 0 &&
        preload_syscall(SYS_stat, (long)"/proc/self/cwd", (long)&cwd, 0, 0) == 0 &&
        target.st_dev == cwd.st_dev && target.st_ino == cwd.st_ino)
        result = 0;
    return (int)preload_set_errno(result);
}

/*
 * CRIU traces the first restored process right after creating it, and all other processes at the end. Yama
 * permits tracing only to root, to an ancestor (CRIU is not one), or to a tracer that the process has named.
 * The child therefore names CRIU with PR_SET_PTRACER, and the parent waits for that before clone3 returns.
 */
static long clone_traceable(const long *a, long criu) {
    int ends[2] = {-1, -1};
    char byte;
    preload_syscall(SYS_pipe2, (long)ends, O_CLOEXEC, 0, 0);
    long child = preload_syscall6(SYS_clone3, a);
    if (child == 0) preload_syscall(SYS_prctl, PR_SET_PTRACER, criu, 0, 0);
    preload_syscall(SYS_close, ends[1], 0, 0, 0);
    while (child > 0 && preload_syscall(SYS_read, ends[0], (long)&byte, 1, 0) == -EINTR) continue;
    preload_syscall(SYS_close, ends[0], 0, 0, 0);
    return child;
}

/*
 * Intercepts clone3 and userfaultfd. Each process requests a userfaultfd only once, so /dev/userfaultfd is
 * closed after the request.
 */
long syscall(long number, ...) {
    long a[6];
    va_list arguments;
    va_start(arguments, number);
    for (int i = 0; i < 6; i++) a[i] = va_arg(arguments, long);
    va_end(arguments);
    long criu = read_env_number("KRG_CRIU="), device = read_env_number("KRG_UFFD=");
    if (number == SYS_clone3 && criu > 0) return preload_set_errno(clone_traceable(a, criu));
    if (number == SYS_move_mount) a[5] = MOUNT_EXEMPTION; /* see mount() */
    long result = preload_syscall6(number, a);
    if (result == -EPERM && number == SYS_userfaultfd && device >= 0) {
        result = preload_syscall(SYS_ioctl, device, USERFAULTFD_IOC_NEW, a[0], 0);
        preload_syscall(SYS_close, device, 0, 0, 0);
    }
    return preload_set_errno(result);
}

__attribute__((visibility("default"))) int mount(const char *source, const char *target, const char *type,
                                                 unsigned long flags, const void *options);

/* Without a valid criu.kdat, root's CRIU probes the kernel with mounts, which the guest's filter denies. */
int mount(const char *source, const char *target, const char *type, unsigned long flags,
          const void *options) {
    const long a[6] = {(long)source, (long)target, (long)type, (long)flags, (long)options, MOUNT_EXEMPTION};
    return (int)preload_set_errno(preload_syscall6(SYS_mount, a));
}

/* Root's CRIU sets each process's root directory, even if that directory is already the current root. */
__attribute__((visibility("default"))) int chroot(const char *path) {
    const long a[6] = {(long)path, [5] = MOUNT_EXEMPTION};
    return (int)preload_set_errno(preload_syscall6(SYS_chroot, a));
}

long init_userfaultfd(int fd, void *api) {
    struct uffdio_api requested = *(struct uffdio_api *)api;
    long result = preload_syscall(SYS_ioctl, fd, (long)UFFDIO_API, (long)api, 0);
    if (result != -EPERM || !uses_postcopy) return result;
    *(struct uffdio_api *)api = requested;
    pending_uffd = fd;
    return 0;
}

/*
 * Waits until krg-pages has called UFFDIO_API on the pending userfaultfd. Until then, every other ioctl fails
 * with EINVAL.
 */
static void await_uffd_enabled(void) {
    static char page[2 * PAGE];
    struct uffdio_range range = {((unsigned long)page + PAGE - 1) & ~(PAGE - 1UL), PAGE};
    struct timespec delay = {.tv_nsec = RETRY_NS};
    for (int i = 0; i < MAX_RETRIES; i++) {
        if (preload_syscall(SYS_ioctl, pending_uffd, (long)UFFDIO_WAKE, (long)&range, 0) != -EINVAL) break;
        preload_syscall(SYS_nanosleep, (long)&delay, 0, 0, 0);
    }
    pending_uffd = -1;
}

/*
 * Detects post-copy. CRIU connects to lazy-pages.socket before it creates the first process, and only in a
 * post-copy restore.
 */
int connect(int fd, const struct sockaddr *address, socklen_t size) {
    const char *path = address->sa_data;
    if (address->sa_family == AF_UNIX && path[0] == 'l' && path[1] == 'a' && path[2] == 'z' && path[3] == 'y')
        uses_postcopy = true;
    const long error = preload_syscall(SYS_connect, fd, (long)address, (long)size, 0);
    return (int)preload_set_errno(error != 0 ? error : finish_private_connect(fd, address, size));
}

/*
 * Each new process closes its inherited descriptors, but /dev/userfaultfd must stay open. Later, after
 * sending its userfaultfd to krg-pages, the process closes the socket to krg-pages; that close is used to
 * wait until the userfaultfd is enabled.
 */
int close(int fd) {
    if (uses_postcopy && fd >= 0 && fd == read_env_number("KRG_UFFD=")) return 0;
    if (pending_uffd >= 0 && fd != pending_uffd) await_uffd_enabled();
    return (int)preload_set_errno(preload_syscall(SYS_close, fd, 0, 0, 0));
}
