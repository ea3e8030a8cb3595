/*
 * krg-owners.so is preloaded into ps, top and similar tools when a user other than root runs them on the
 * cluster-wide /proc. The tools take a process's owner from stat(2), but the user's namespace contains no
 * other user's ID. The view therefore stores each owner in the access time
 * (commands/cluster-proc/encoded-owner.h), and this library puts the owner back.
 *
 * A namespace with every ID would need no library, but would let the user assume all those IDs.
 */
#include "base/system/no-libc.h"
#include "commands/cluster-proc/encoded-owner.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#define EXPORTED __attribute__((visibility("default")))

static int stat_with_owner(int directory, const char *path, struct stat *status, int flags) {
    long result = preload_syscall(SYS_newfstatat, directory, (long)path, (long)status, flags);
    if (result == 0) decode_owner(status->st_atim, &status->st_uid, &status->st_gid);
    return (int)preload_set_errno(result);
}

EXPORTED int stat(const char *path, struct stat *status) {
    return stat_with_owner(AT_FDCWD, path, status, 0);
}

EXPORTED int fstat(int fd, struct stat *status) {
    return stat_with_owner(fd < 0 ? -1 : fd, "", status, AT_EMPTY_PATH);
}

EXPORTED int fstatat(int directory, const char *path, struct stat *status, int flags) {
    return stat_with_owner(directory, path, status, flags);
}

/* On x86-64, struct stat64 is identical to struct stat. */
EXPORTED int stat64(const char *path, struct stat64 *status) {
    return stat_with_owner(AT_FDCWD, path, (struct stat *)status, 0);
}

EXPORTED int fstat64(int fd, struct stat64 *status) {
    return stat_with_owner(fd < 0 ? -1 : fd, "", (struct stat *)status, AT_EMPTY_PATH);
}

EXPORTED int fstatat64(int directory, const char *path, struct stat64 *status, int flags) {
    return stat_with_owner(directory, path, (struct stat *)status, flags);
}
