/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. CRIU binds Unix sockets and opens named pipes
 * by their paths, which the agent does not compare between nodes. If a tree uses each node's own files, any
 * user of the target could have created such a path in a directory like /tmp. That user would get the tree's
 * data, and could replace a socket with a symbolic link before CRIU sets the socket's owner and mode.
 */
#include "migration/preload/planted-paths.h"

#include "base/system/no-libc.h"
#include "migration/preload/ghost-directories.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int fchownat(int directory, const char *path, uid_t uid, gid_t gid, int flags);
EXPORTED int fchmodat(int directory, const char *path, mode_t mode, int flags);

static bool stat_at(long directory, const char *path, struct stat *status, int flags) {
    return preload_syscall(SYS_newfstatat, directory, (long)path, (long)status, flags | AT_EMPTY_PATH) == 0;
}

/*
 * Returns whether a component of the path lies in a world-writable directory, and belongs to neither root,
 * the caller nor that directory's owner. The kernel's fs.protected_fifos applies a similar rule to O_CREAT.
 */
static bool may_be_planted(int directory, const char *path) {
    const uid_t caller = (uid_t)preload_syscall(SYS_geteuid, 0, 0, 0, 0);
    char prefix[PATH_MAX];
    struct stat parent, entry;
    if (!stat_at(directory, path[0] == '/' ? "/" : "", &parent, 0)) return true;
    for (size_t i = 0; path[i] != '\0'; i++) {
        if (i + 1 == sizeof prefix) return true;
        prefix[i] = path[i];
        prefix[i + 1] = '\0';
        if (path[i + 1] != '/' && path[i + 1] != '\0') continue;
        if (!stat_at(directory, prefix, &entry, AT_SYMLINK_NOFOLLOW)) return true;
        const bool is_foreign = entry.st_uid != 0 && entry.st_uid != caller && entry.st_uid != parent.st_uid;
        if ((is_foreign && (parent.st_mode & S_IWOTH) != 0) || !stat_at(directory, prefix, &parent, 0))
            return true;
    }
    return false;
}

long reject_planted_pipe(long fd, int directory, const char *path) {
    struct stat status;
    if (fd < 0 || !stat_at(fd, "", &status, 0) || !S_ISFIFO(status.st_mode) ||
        !may_be_planted(directory, path))
        return fd;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return -EACCES;
}

/* Applies chown(2) or chmod(2) to the socket that CRIU has just bound, and to no file that has replaced it.
 */
static long change_socket(long number, int directory, const char *path, long first, long second) {
    char name[PRELOAD_PATH_BYTES];
    struct stat status;
    long fd = preload_syscall(SYS_openat, directory, (long)path, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0);
    if (fd < 0) return fd;
    long result = stat_at(fd, "", &status, 0) && S_ISSOCK(status.st_mode)
                      ? preload_syscall(number, (long)preload_fd_path(name, (int)fd), first, second, 0)
                      : -EACCES;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return result;
}

/* Like change_socket(), for a ghost. A path in /proc/self/fd leads to a symbolic link itself, and no further.
 */
static long change_ghost(long number, int directory, const char *path, long first, long second) {
    char name[PRELOAD_PATH_BYTES];
    long fd = open_latest_ghost(directory, path);
    if (fd < 0) return fd;
    long result = preload_syscall(number, (long)preload_fd_path(name, (int)fd), first, second, 0);
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return result;
}

/* CRIU passes no flags only for a socket. */
int fchownat(int directory, const char *path, uid_t uid, gid_t gid, int flags) {
    if (is_ghost_path(path))
        return (int)preload_set_errno(change_ghost(SYS_chown, directory, path, uid, gid));
    if (flags != 0)
        return (int)preload_set_errno(preload_syscall5(SYS_fchownat, directory, (long)path, uid, gid, flags));
    return (int)preload_set_errno(
        may_be_planted(directory, path) ? -EACCES : change_socket(SYS_chown, directory, path, uid, gid));
}

/* CRIU changes a mode by path only for a ghost or a socket. The mode's file type is from the images, and
 * proves nothing. */
int fchmodat(int directory, const char *path, mode_t mode, int flags) {
    (void)flags;
    if (is_ghost_path(path)) return (int)preload_set_errno(change_ghost(SYS_chmod, directory, path, mode, 0));
    return (int)preload_set_errno(change_socket(SYS_chmod, directory, path, mode, 0));
}
