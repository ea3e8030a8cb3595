/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Restores descriptors of unnamed pipes that are
 * open for both reading and writing. CRIU would give such a descriptor one end of pipe(2), which works in
 * only one direction. The agent marks these descriptors in the images with O_NOATIME, which has no effect on
 * a pipe (agent/platform/criu/image-pipes.ts), and this file reopens the pipe when CRIU sets that flag.
 */
#include "base/system/no-libc.h"
#include "migration/preload/posix-locks.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int fcntl(int fd, int command, ...);
EXPORTED int fcntl64(int fd, int command, ...);

enum { PIPE_FS_MAGIC = 0x50495045 }; /* PIPEFS_MAGIC */

static bool is_unnamed_pipe(int fd) {
    struct statfs fs_stat;
    return preload_syscall(SYS_fstatfs, fd, (long)&fs_stat, 0, 0) == 0 && fs_stat.f_type == PIPE_FS_MAGIC;
}

/* Replaces `fd` with a read-write descriptor of the same pipe. Returns 0 or -errno. */
static long reopen_read_write(int fd) {
    char path[PRELOAD_PATH_BYTES];
    long read_write_fd = preload_syscall(SYS_open, (long)preload_fd_path(path, fd), O_RDWR | O_CLOEXEC, 0, 0);
    if (read_write_fd < 0) return read_write_fd;
    long result = preload_syscall(SYS_dup3, read_write_fd, fd, 0, 0);
    preload_syscall(SYS_close, read_write_fd, 0, 0, 0);
    return result < 0 ? result : 0;
}

/*
 * CRIU reads the flags back after setting them. The next F_GETFL on a reopened pipe therefore returns exactly
 * the flags that CRIU requested.
 */
static int intercept_fcntl(int fd, int command, long argument) {
    static int marked_fd = -1;
    static long requested_flags;
    if (command == F_GETFL && fd == marked_fd) {
        marked_fd = -1;
        return (int)requested_flags;
    }
    if (command == F_SETFL && (argument & O_NOATIME) != 0 && is_unnamed_pipe(fd)) {
        long result = reopen_read_write(fd);
        if (result < 0) return (int)preload_set_errno(result);
        marked_fd = fd;
        requested_flags = argument;
        argument &= ~O_NOATIME;
    }
    long result = preload_syscall(SYS_fcntl, fd, command, argument, 0);
    /* CRIU uses F_SETLKW only to restore a POSIX lock. */
    if (command == F_SETLKW && result == 0) result = record_posix_lock(fd, (const struct flock *)argument);
    return (int)preload_set_errno(result);
}

int fcntl(int fd, int command, ...) {
    va_list arguments;
    va_start(arguments, command);
    long argument = va_arg(arguments, long);
    va_end(arguments);
    return intercept_fcntl(fd, command, argument);
}

int fcntl64(int fd, int command, ...) {
    va_list arguments;
    va_start(arguments, command);
    long argument = va_arg(arguments, long);
    va_end(arguments);
    return intercept_fcntl(fd, command, argument);
}
