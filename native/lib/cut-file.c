/* Gives files the length back that they had. */
#include "lib/cut-file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

bool is_meant(const struct stat *found, uint64_t inode) {
    return S_ISREG(found->st_mode) && (inode == 0 || found->st_ino == inode) &&
           (geteuid() != 0 || (found->st_uid == 0 && found->st_nlink == 1));
}

int open_meant(const char *path, int flags, mode_t mode, struct stat *found) {
    struct open_how how = {.flags = (unsigned)(flags | O_NONBLOCK | O_NOCTTY | O_CLOEXEC),
                           .mode = mode,
                           .resolve = RESOLVE_NO_SYMLINKS};
    int file = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    if (file < 0 || (fstat(file, found) == 0 && is_meant(found, 0))) return file;
    close(file);
    errno = EPERM;
    return -1;
}

bool lock_whole(int file, short type) {
    struct flock whole = {.l_type = type, .l_whence = SEEK_SET};
    return fcntl(file, F_OFD_SETLK, &whole) == 0;
}

bool is_as_found(int file, const struct stat *found) {
    struct stat now;
    return fstat(file, &now) == 0 && now.st_size == found->st_size &&
           now.st_ctim.tv_sec == found->st_ctim.tv_sec && now.st_ctim.tv_nsec == found->st_ctim.tv_nsec;
}

static bool is_changed_after(const struct stat *found, int64_t since_ms) {
    return since_ms > 0 && found->st_mtim.tv_sec * 1000LL + found->st_mtim.tv_nsec / 1000000 > since_ms;
}

static const char *cut_open(int file, uint64_t inode, off_t size, int64_t since_ms) {
    struct stat found;
    if (fstat(file, &found) != 0) return "it cannot be looked at";
    errno = 0;
    if (!is_meant(&found, inode)) return "it is another file by now";
    if (found.st_size <= size) return NULL;
    if (is_changed_after(&found, since_ms)) return "others have changed it since";
    return ftruncate(file, size) == 0 ? NULL : "it cannot be cut";
}

const char *cut_back(const char *path, uint64_t inode, off_t size, int64_t since_ms) {
    struct open_how how = {.flags = O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS};
    int file = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    if (file < 0) return "it cannot be opened";
    const char *why = cut_open(file, inode, size, since_ms);
    int error = errno;
    close(file);
    errno = error;
    return why;
}
