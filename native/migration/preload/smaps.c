/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. CRIU reads /proc/PID/smaps only for the flags of
 * the mappings, but the kernel visits every page to generate that file, which takes 20 ms per GiB. If krg
 * saved a copy just before the freeze (the path in KRG_SKIP plus ".PID"), CRIU gets the copy instead.
 *
 * The same wrapper sees CRIU open mapped and deleted files through /proc, and applies the fixes for these
 * files.
 */
#include "base/system/no-libc.h"
#include "migration/preload/hidden-state.h"
#include "migration/preload/own-files.h"
#include "migration/preload/skip.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) int openat64(int dir_fd, const char *path, int flags, ...);

enum { MAX_PATH = 4096 };

static bool has_prefix(const char *text, const char *prefix) {
    while (*prefix != '\0' && *text == *prefix) text++, prefix++;
    return *prefix == '\0';
}

static bool is_smaps(const char *path) {
    return has_prefix(path, "smaps") && path[sizeof "smaps" - 1] == '\0';
}

/* Returns true for a name of the form "START-END", as in /proc/PID/map_files. */
static bool is_map_files_name(const char *path) {
    while ((*path >= '0' && *path <= '9') || (*path >= 'a' && *path <= 'f')) path++;
    return *path == '-';
}

/* Returns true for a name of the form "fd/N", through which CRIU reads a deleted file. */
static bool is_descriptor_name(const char *path) {
    return has_prefix(path, "fd/");
}

/*
 * Writes the path of the smaps copy for the directory `dir_fd` (/proc/PID) to `copy`. Returns false if no
 * copy may be used.
 */
static bool smaps_copy_path(int dir_fd, char *copy) {
    char path[PRELOAD_PATH_BYTES], link[64];
    const char *file = preload_getenv("KRG_SKIP=");
    size_t length = 0;
    long size = dir_fd < 0 ? -1
                           : preload_syscall(SYS_readlink, (long)preload_fd_path(path, dir_fd), (long)link,
                                             sizeof link, 0),
         name = size;
    if (file == NULL || size <= 0 || preload_getenv("KRG_SANDBOX=") != NULL)
        return false; /* in a sandbox, the path leads to the home node's files, which the user controls */
    while (name > 0 && link[name - 1] >= '0' && link[name - 1] <= '9') name--;
    for (; file[length] != '\0' && length < MAX_PATH - sizeof link; length++) copy[length] = file[length];
    for (copy[length++] = '.'; name < size; name++) copy[length++] = link[name];
    copy[length] = '\0';
    return true;
}

/*
 * In a sandbox, opens an entry of /proc/PID/map_files with O_PATH if the entry is a regular file that the
 * process has opened read-only. Returns -1 otherwise. CRIU uses O_PATH too, but not on FUSE, where a real
 * open costs three requests for each library of each process.
 *
 * A writable file must really be opened: CRIU's close(2) makes the kernel write back the mapping's dirty
 * pages, and the target would otherwise read stale data.
 */
static long open_mapped_path(int dir_fd, const char *name) {
    struct stat link;
    struct statx file;
    if (preload_getenv("KRG_SANDBOX=") == NULL ||
        preload_syscall(SYS_newfstatat, dir_fd, (long)name, (long)&link, AT_SYMLINK_NOFOLLOW) != 0 ||
        (link.st_mode & S_IWUSR) != 0)
        return -1;
    const long fd = preload_syscall(SYS_openat, dir_fd, (long)name, O_PATH, 0);
    if (fd < 0) return -1;
    if (preload_syscall5(SYS_statx, fd, (long)"", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
                         STATX_TYPE | STATX_NLINK, (long)&file) == 0 &&
        S_ISREG(file.stx_mode) && file.stx_nlink > 0)
        return fd;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return -1;
}

/*
 * Opens a file that a user's CRIU may not read, as far as the dump needs the file. CRIU copies only deleted
 * files. In a file that still has a name, CRIU merely looks for a build ID, and finds none in /dev/zero.
 */
static long open_after_eacces(int dir_fd, const char *path, int flags) {
    struct stat file;
    if (preload_syscall(SYS_newfstatat, dir_fd, (long)path, (long)&file, 0) != 0) return -EACCES;
    const bool is_link = is_map_files_name(path) || is_descriptor_name(path);
    const bool needs_no_contents =
        flags == O_RDONLY && file.st_nlink > 0 &&
        (is_link ? S_ISREG(file.st_mode) : path[0] == '.' && S_ISDIR(file.st_mode));
    if (!is_link && !needs_no_contents) return -EACCES;
    if (needs_no_contents && is_descriptor_name(path))
        return preload_syscall(SYS_open, (long)"/dev/zero", O_RDONLY, 0, 0);
    const long fd = preload_syscall(SYS_openat, dir_fd, (long)path, O_PATH | O_CLOEXEC, 0);
    /* In a sandbox, a mapped file must really be opened; see open_mapped_path(). */
    return needs_no_contents && preload_getenv("KRG_SANDBOX=") == NULL ? fd : reopen_own_file(fd, flags);
}

/*
 * Whether root's CRIU is about to run its parasite code in a process whose real user is not root. The process
 * could take over CRIU through that code. The agent checks the tree too, but only now has ptrace stopped the
 * process.
 */
static bool is_foreign_to_root(int dir_fd, const char *path) {
    static const char ROOT_LINE[] = "\nUid:\t0\t";
    char status[512] = {0};
    if (preload_syscall(SYS_getuid, 0, 0, 0, 0) != 0 ||
        !(is_descriptor_name(path) || has_prefix(path, "map_files/")))
        return false;
    const long fd = preload_syscall(SYS_openat, dir_fd, (long)"status", O_RDONLY | O_CLOEXEC, 0);
    preload_syscall(SYS_read, fd, (long)status, sizeof status - 1, 0);
    preload_syscall(SYS_close, fd, 0, 0, 0);
    for (const char *at = status; *at != '\0'; at++)
        if (has_prefix(at, ROOT_LINE)) return false;
    return true;
}

int openat64(int dir_fd, const char *path, int flags, ...) {
    char copy[MAX_PATH];
    va_list arguments;
    va_start(arguments, flags);
    long mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(arguments, int) : 0;
    va_end(arguments);
    /* CRIU opens fd/N or map_files/RANGE, relative to /proc/PID. */
    const bool is_parasite_memory = (flags & (O_ACCMODE | O_CREAT)) == O_RDWR && dir_fd != AT_FDCWD;
    if (is_parasite_memory && (!may_map_parasite() || is_foreign_to_root(dir_fd, path)))
        return (int)preload_set_errno(-EPERM);
    const uint32_t image = streamed_image_number(path, flags);
    if (image != 0) return (int)preload_set_errno(open_streamed_image(image));
    long fd = is_smaps(path) && smaps_copy_path(dir_fd, copy)
                  ? preload_syscall(SYS_open, (long)copy, O_RDONLY | O_CLOEXEC, 0, 0)
                  : -1;
    if (fd >= 0) return (int)fd;
    if (flags == O_RDONLY && is_map_files_name(path)) fd = open_mapped_path(dir_fd, path);
    if (fd < 0) fd = preload_syscall(SYS_openat, dir_fd, (long)path, flags, mode);
    if (fd == -EACCES) fd = open_after_eacces(dir_fd, path, flags);
    return (int)preload_set_errno(fd >= 0 && is_map_files_name(path) ? reopen_on_visible_mount((int)fd) : fd);
}
