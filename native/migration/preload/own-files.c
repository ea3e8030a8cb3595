/* Part of krg-skip.so and krg-ctty.so. See own-files.h. */
#include "migration/preload/own-files.h"

#include "base/system/no-libc.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

/* The mode is changed through /proc/self/fd, because fchmod(2) rejects O_PATH descriptors. */
long reopen_own_file(long path_fd, int flags) {
    struct stat status;
    char name[PRELOAD_PATH_BYTES];
    long result = -EACCES;
    if (path_fd < 0) return result;
    preload_fd_path(name, (int)path_fd);
    if (preload_syscall(SYS_fstat, path_fd, (long)&status, 0, 0) == 0 && S_ISREG(status.st_mode) &&
        status.st_uid == (uid_t)preload_syscall(SYS_geteuid, 0, 0, 0, 0) &&
        preload_syscall(SYS_chmod, (long)name, (status.st_mode & 07777) | 0600, 0, 0) == 0) {
        result = preload_syscall(SYS_open, (long)name, flags & ~O_NOFOLLOW, 0, 0);
        preload_syscall(SYS_chmod, (long)name, status.st_mode & 07777, 0, 0);
    }
    preload_syscall(SYS_close, path_fd, 0, 0, 0);
    return result;
}
