/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Creates and removes the private directories in
 * which CRIU recreates ghosts (deleted files that are still open). See sandbox/common/ghost-name.h for the
 * paths.
 *
 * A ghost keeps its mode, although its original directory may have been its only protection. A narrower mode
 * during the restore would not help: any user could open the file with O_PATH, and reopen that descriptor
 * once the file has its mode back.
 *
 * No other user can create a directory first, because each directory has its own random name. A sandboxed
 * process of the same user can enter a directory below /tmp, however, and replace the ghost. CRIU must then
 * not give another file the ghost's owner and mode.
 */
#include "migration/preload/ghost-directories.h"

#include "base/system/no-libc.h"
#include "migration/common/trusted-links.h"
#include "sandbox/common/ghost-name.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/types.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int mkdirat(int directory, const char *path, mode_t mode);
EXPORTED int mknod(const char *path, mode_t mode, dev_t device);
EXPORTED int symlink(const char *target, const char *path);
EXPORTED int unlink(const char *path);
EXPORTED int rmdir(const char *path);

enum { PRIVATE_MODE = 0700, MAX_DIRECTORY_BYTES = 64 };

/* The regular ghost that this process has created last. `st_mode` is 0 if the latest ghost has another type.
 */
static struct stat latest_ghost;

static const char *base_name(const char *path) {
    const char *name = path;
    for (; *path != '\0'; path++)
        if (*path == '/') name = path + 1;
    return name;
}

/* Copies the parent of `path` into `directory`. Returns false unless `path` is a ghost's absolute path. */
static bool find_ghost_directory(const char *path, char directory[MAX_DIRECTORY_BYTES]) {
    const char *name = base_name(path);
    const long length = name - path - 1;
    if (path[0] != '/' || !is_ghost_name(name) || length >= MAX_DIRECTORY_BYTES) return false;
    for (long i = 0; i <= length; i++) directory[i] = i < length ? path[i] : '\0';
    return is_ghost_name(base_name(directory));
}

long prepare_ghost_directory(const char *path) {
    char directory[MAX_DIRECTORY_BYTES];
    if (!find_ghost_directory(path, directory)) return 0;
    latest_ghost.st_mode = 0;
    long result = preload_syscall(SYS_mkdir, (long)directory, PRIVATE_MODE, 0, 0);
    if (result == -ENOENT) return -ENOTDIR; /* after ENOENT, CRIU would create the ghost in an ancestor */
    return result == -EEXIST ? 0 : result;
}

bool is_ghost_path(const char *path) {
    return is_ghost_name(base_name(path));
}

void remember_ghost(long fd, const char *path) {
    if (fd >= 0 && is_ghost_path(path)) preload_syscall(SYS_fstat, fd, (long)&latest_ghost, 0, 0);
}

long open_latest_ghost(int directory, const char *path) {
    struct stat found;
    const long fd = open_via_trusted_links(directory, path, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0);
    if (fd < 0) return fd;
    if (preload_syscall(SYS_fstat, fd, (long)&found, 0, 0) == 0 &&
        (latest_ghost.st_mode == 0
             ? !S_ISREG(found.st_mode)
             : found.st_dev == latest_ghost.st_dev && found.st_ino == latest_ghost.st_ino))
        return fd;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return -EACCES;
}

/* CRIU creates a deleted directory like `mkdir -p`, and sets that directory's mode afterward. */
int mkdirat(int directory, const char *path, mode_t mode) {
    if (is_ghost_path(path)) {
        mode = PRIVATE_MODE;
        latest_ghost.st_mode = 0;
    }
    return (int)preload_set_errno(preload_syscall(SYS_mkdirat, directory, (long)path, mode, 0));
}

int mknod(const char *path, mode_t mode, dev_t device) {
    return (int)preload_set_errno(prepare_ghost_directory(path)
                                      ?: preload_syscall(SYS_mknod, (long)path, mode, (long)device, 0));
}

int symlink(const char *target, const char *path) {
    return (int)preload_set_errno(prepare_ghost_directory(path)
                                      ?: preload_syscall(SYS_symlink, (long)target, (long)path, 0, 0));
}

/* Removes a name with the system call `number`. A directory is removed together with its last ghost. */
static int remove_name(long number, const char *path) {
    char directory[MAX_DIRECTORY_BYTES];
    long result = preload_syscall(number, (long)path, 0, 0, 0);
    if (find_ghost_directory(path, directory)) preload_syscall(SYS_rmdir, (long)directory, 0, 0, 0);
    return (int)preload_set_errno(result);
}

int unlink(const char *path) {
    return remove_name(SYS_unlink, path);
}

int rmdir(const char *path) {
    return remove_name(SYS_rmdir, path);
}
