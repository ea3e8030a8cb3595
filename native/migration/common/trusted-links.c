/*
 * A restore and a remote exec reopen a process's files by their paths. Another user who may write to a
 * directory in such a path could insert a symbolic link in the meantime, and so redirect the process's reads
 * and writes to any file that the process may open.
 *
 * The paths come from the kernel, and so contained no links. Root's links are still followed, because the
 * nodes may arrange their directories differently. So are the kernel's links in /proc/self, which CRIU uses.
 *
 * This file is also part of krg-ctty.so, and therefore calls no function of the C library.
 */
#include "migration/common/trusted-links.h"

#include "base/system/no-libc.h"
#include "sandbox/common/ghost-name.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <linux/magic.h>
#include <linux/openat2.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

/* Unlike openat(2), openat2(2) rejects the flags and the mode that do not apply. */
static const int PATH_FLAGS = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
static const int OPEN_FLAGS = O_ACCMODE | O_CREAT | O_EXCL | O_NOCTTY | O_TRUNC | O_APPEND | O_NONBLOCK |
                              O_SYNC | O_ASYNC | O_DIRECT | O_NOATIME | O_TMPFILE | PATH_FLAGS;

static long open_without_links(long directory, const char *path, int flags, long mode) {
    flags &= (flags & O_PATH) != 0 ? PATH_FLAGS : OPEN_FLAGS;
    bool creates = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
    struct open_how how = {
        .flags = (unsigned)flags, .mode = creates ? mode & 07777 : 0, .resolve = RESOLVE_NO_SYMLINKS};
    return preload_syscall(SYS_openat2, directory, (long)path, (long)&how, sizeof how);
}

static bool is_in_proc(long directory) {
    struct statfs file_system;
    long result = directory == AT_FDCWD ? preload_syscall(SYS_statfs, (long)".", (long)&file_system, 0, 0)
                                        : preload_syscall(SYS_fstatfs, directory, (long)&file_system, 0, 0);
    return result == 0 && file_system.f_type == PROC_SUPER_MAGIC;
}

/*
 * Returns whether a file belongs to root, or is in /proc and belongs to the calling user. `file` describes
 * `directory` or one of its entries.
 */
static bool has_trusted_owner(const struct stat *file, long directory) {
    return file->st_uid == 0 ||
           (file->st_uid == (uid_t)preload_syscall(SYS_geteuid, 0, 0, 0, 0) && is_in_proc(directory));
}

/* Returns whether `name` is a symbolic link that no user has created or can replace. A confined service with
 * UID 0 can replace a ghost or its directory in /tmp. */
static bool is_trusted_link(long directory, const char *name) {
    struct stat parent, link;
    return !is_ghost_name(name) &&
           preload_syscall(SYS_newfstatat, directory, (long)"", (long)&parent, AT_EMPTY_PATH) == 0 &&
           has_trusted_owner(&parent, directory) &&
           ((parent.st_mode & (S_IWGRP | S_IWOTH)) == 0 || (parent.st_mode & S_ISVTX) != 0) &&
           preload_syscall(SYS_newfstatat, directory, (long)name, (long)&link, AT_SYMLINK_NOFOLLOW) == 0 &&
           S_ISLNK(link.st_mode) && has_trusted_owner(&link, directory);
}

static long open_component(long directory, const char *name, int flags, long mode) {
    long fd = open_without_links(directory, name, flags, mode);
    return fd == -ELOOP && is_trusted_link(directory, name)
               ? preload_syscall(SYS_openat, directory, (long)name, flags, mode)
               : fd;
}

/* Copies the first component of `path`, which is "/" for an absolute path. Returns the rest of the path. */
static const char *split_path(const char *path, char name[NAME_MAX + 1]) {
    size_t length = 0;
    do name[length++] = *path++;
    while (name[0] != '/' && *path != '/' && *path != '\0' && length < NAME_MAX);
    name[length] = '\0';
    while (*path == '/') path++;
    return path;
}

long open_via_trusted_links(int directory, const char *path, int flags, long mode) {
    char name[NAME_MAX + 1];
    long fd = open_without_links(directory, path, flags, mode);
    if (fd != -ELOOP) return fd;
    for (long parent = directory;; parent = fd) {
        path = split_path(path, name);
        fd = open_component(parent, name, *path == '\0' ? flags : O_PATH | O_CLOEXEC, mode);
        if (parent != directory) preload_syscall(SYS_close, parent, 0, 0, 0);
        if (fd < 0 || *path == '\0') return fd;
    }
}
