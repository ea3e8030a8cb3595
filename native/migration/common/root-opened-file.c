/*
 * Reopens "root-opened" files for a restore: files that a user's process has open although the user could not
 * open them, because root originally opened them. Root reopens such a file only through a path that no other
 * user can have chosen or swapped.
 */
#include "migration/common/root-opened-file.h"

#include "base/files/file-system-types.h"
#include "base/io/root-socket.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "sandbox/common/lock-copies.h"
#include "sandbox/common/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GROUP_OTHER_WRITE_BITS = 022 };
/*
 * Flags that only affect how a file is created or looked up. They are dropped on reopening; the other flags
 * define how the file may be used.
 */
static const int CREATION_FLAGS = O_CREAT | O_EXCL | O_NOCTTY | O_TRUNC | O_CLOEXEC | O_NOFOLLOW | O_TMPFILE;

/*
 * Returns whether only root can replace the entry `next` in `directory`. In a sticky directory, other users
 * can create files but cannot replace root's files.
 */
static bool only_root_can_replace(const struct stat *directory, const struct stat *next) {
    if (directory->st_uid != 0) return false;
    return (directory->st_mode & GROUP_OTHER_WRITE_BITS) == 0 ||
           ((directory->st_mode & S_ISVTX) != 0 && next->st_uid == 0);
}

/*
 * Returns whether a new descriptor of the file grants no more than an earlier one with the same flags. That
 * is not so for /proc/PID/mem, which keeps its inode when the process executes a setuid program, or for a
 * device.
 */
static bool is_plain_file(int fd) {
    struct stat file;
    return fstat(fd, &file) == 0 && (S_ISREG(file.st_mode) || S_ISDIR(file.st_mode)) &&
           is_on_storage_file_system(fd);
}

struct unique_id unique_id_of(int fd) {
    struct unique_id id = {.owner = (uid_t)-1};
    struct statx file;
    union {
        struct file_handle head;
        char space[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    } handle = {.head.handle_bytes = MAX_HANDLE_SZ};
    int mount;
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS | STATX_BTIME, &file) != 0)
        return id;
    id.owner = file.stx_uid;
    char *at =
        id.text + sprintf(id.text, "%llx.%x.%x.%x.", file.stx_ino, file.stx_uid, file.stx_gid, file.stx_mode);
    if (name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH) != 0) {
        sprintf(at, ".%llx.%x", (unsigned long long)file.stx_btime.tv_sec, file.stx_btime.tv_nsec);
        return id;
    }
    at += sprintf(at, "%x.", (unsigned)handle.head.handle_type);
    for (unsigned i = 0; i < handle.head.handle_bytes; i++)
        at += sprintf(at, "%02x", handle.head.f_handle[i]);
    return id;
}

int resolve_as_root(int root, const char *path, bool *root_controlled) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_BENEATH};
    struct stat directory, next;
    int current_fd = openat(root, ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    for (*root_controlled = true; current_fd >= 0 && *(path += strspn(path, "/")) != '\0';) {
        char name[NAME_MAX + 1];
        size_t length = strcspn(path, "/");
        snprintf(name, sizeof name, "%.*s", (int)length, path);
        path += length;
        int path_fd = (int)syscall(SYS_openat2, current_fd, name, &how, sizeof how);
        bool has_stats = path_fd >= 0 && fstat(current_fd, &directory) == 0 && fstat(path_fd, &next) == 0;
        int saved_errno = errno;
        *root_controlled = *root_controlled && has_stats && only_root_can_replace(&directory, &next);
        close(current_fd);
        errno = saved_errno;
        current_fd = path_fd;
    }
    if (current_fd >= 0) *root_controlled = *root_controlled && is_plain_file(current_fd);
    return current_fd;
}

static int reopen_path_fd(int path_fd, int flags, long long offset) {
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", path_fd);
    int fd = open(path, (flags & ~CREATION_FLAGS) | O_NOCTTY | O_CLOEXEC);
    if (fd < 0 || offset == 0 || lseek(fd, (off_t)offset, SEEK_SET) >= 0) return fd;
    close(fd);
    return -1;
}

/*
 * Gets a copy of the open file that holds lock `lock_id` from the krg-homefs file server at `address`. Unlike
 * reopening and relocking the file, this leaves no moment in which the lock is free.
 */
static int fetch_locked_file(const char *address, unsigned long lock_id, int flags, long long offset) {
    struct lock_copy lock = {.id = (uint32_t)lock_id};
    int fd = -1, homefs_fd = connect_to_root(address);
    if (homefs_fd < 0 || request_lock_copy(homefs_fd, &lock, &fd) != 0 || fd < 0)
        fail("the home node lost one of the process's file locks");
    if (homefs_fd >= 0) close(homefs_fd);
    if (fd < 0) return -1;
    fcntl(fd, F_SETFL, flags & ~O_ASYNC); /* with O_ASYNC, the file's signals could get root's credentials */
    lseek(fd, (off_t)offset, SEEK_SET);   /* the result is ignored, because the file may be a directory */
    return fd;
}

int reopen_root_opened(const ReopenedFile *file, const char *sandbox_holder) {
    const char *path = file->path;
    const int flags = (int)file->flags;
    /* The agent rounds the offset of a directory's end, which can be LLONG_MAX, upward. */
    const long long offset = file->offset > LLONG_MAX ? LLONG_MAX : (long long)file->offset;
    struct stat file_stat;
    bool root_controlled;
    /* An empty ID would match every file for which unique_id_of() fails. */
    if (*file->unique_id == '\0') {
        fail("cannot open %s: the identity of the file is unknown", path);
        return -1;
    }
    if (*path == '@') return fetch_locked_file(path + 1, strtoul(file->unique_id, NULL, 10), flags, offset);
    int root = sandbox_holder == NULL ? open("/", O_PATH | O_DIRECTORY | O_CLOEXEC)
                                      : open_holder_file(sandbox_holder, "root", O_PATH | O_DIRECTORY);
    int fd = -1;
    int path_fd = root < 0 ? -1 : resolve_as_root(root, path, &root_controlled);
    if (path_fd < 0 || fstat(path_fd, &file_stat) != 0) fail("cannot open %s: %s", path, strerror(errno));
    else if (!root_controlled || file_stat.st_dev != file->dev ||
             strcmp(unique_id_of(path_fd).text, file->unique_id) != 0)
        fail("%s was replaced by a different file", path);
    else if ((fd = reopen_path_fd(path_fd, flags, offset)) < 0)
        fail("cannot open %s: %s", path, strerror(errno));
    if (path_fd >= 0) close(path_fd);
    if (root >= 0) close(root);
    return fd;
}

pid_t fork_sharing_cwd(void) {
    struct clone_args args = {.flags = CLONE_FS, .exit_signal = SIGCHLD};
    return clone3(&args);
}
