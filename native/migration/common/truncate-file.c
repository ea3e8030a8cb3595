/*
 * Truncates files to their size at a checkpoint, because a restarted program writes again whatever it
 * appended after the checkpoint. Also provides the checks that keep such a rollback from touching the wrong
 * file.
 */
#include "migration/common/truncate-file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

bool is_expected_file(const struct stat *file_stat, uint64_t inode) {
    return S_ISREG(file_stat->st_mode) && (inode == 0 || file_stat->st_ino == inode) &&
           (geteuid() != 0 || (file_stat->st_uid == 0 && file_stat->st_nlink == 1));
}

int open_expected_file(const char *path, int flags, mode_t mode, struct stat *file_stat) {
    struct open_how how = {.flags = (unsigned)(flags | O_NONBLOCK | O_NOCTTY | O_CLOEXEC),
                           .mode = mode,
                           .resolve = RESOLVE_NO_SYMLINKS};
    int file = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    if (file < 0 || (fstat(file, file_stat) == 0 && is_expected_file(file_stat, 0))) return file;
    close(file);
    errno = EPERM;
    return -1;
}

bool lock_whole_file(int file, short type) {
    struct flock whole_file = {.l_type = type, .l_whence = SEEK_SET};
    return fcntl(file, F_OFD_SETLK, &whole_file) == 0;
}

bool is_unchanged_since_stat(int file, const struct stat *file_stat) {
    struct stat current;
    return fstat(file, &current) == 0 && current.st_size == file_stat->st_size &&
           current.st_ctim.tv_sec == file_stat->st_ctim.tv_sec &&
           current.st_ctim.tv_nsec == file_stat->st_ctim.tv_nsec;
}

static bool is_changed_after(const struct stat *file_stat, int64_t since_ms) {
    return since_ms > 0 &&
           file_stat->st_mtim.tv_sec * 1000LL + file_stat->st_mtim.tv_nsec / 1000000 > since_ms;
}

static const char *truncate_open_file(int file, uint64_t inode, off_t size, int64_t since_ms,
                                      bool is_dry_run) {
    struct stat file_stat;
    if (fstat(file, &file_stat) != 0) return "cannot stat the file";
    errno = 0;
    if (file_stat.st_size == size) return NULL; /* also true of a file that was recreated from its backup */
    if (!is_expected_file(&file_stat, inode)) return "the file was replaced";
    if (file_stat.st_size <= size) return NULL;
    if (is_changed_after(&file_stat, since_ms)) return "the file may hold the work of another process";
    return is_dry_run || ftruncate(file, size) == 0 ? NULL : "cannot truncate the file";
}

const char *truncate_if_unchanged(const char *path, uint64_t inode, off_t size, int64_t since_ms,
                                  bool is_dry_run) {
    struct open_how how = {.flags = O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS};
    int file = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    if (file < 0) return "cannot open the file";
    const char *reason = truncate_open_file(file, inode, size, since_ms, is_dry_run);
    int error = errno;
    close(file);
    errno = error;
    return reason;
}
