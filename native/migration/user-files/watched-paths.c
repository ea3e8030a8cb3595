/*
 * The `watches` query of krg-user-files, which finds the paths of the files that an inotify instance watches.
 * The kernel shows only a file handle for each watch. The preflight checks the paths, and a user's CRIU
 * needs them for the dump.
 */
#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/clock.h"
#include "migration/user-files/user-files.h"
#include "sandbox/common/homefs-path.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* A user chooses the number of watches, and each watch on homefs costs a round trip. */
enum { MAX_WATCHES = 4096, MAX_DURATION_MS = 500, MAX_PATHS = 8, LINE_BYTES = 512 };

struct watch {
    uint64_t inode, device;
    union {
        struct file_handle handle;
        char storage[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    };
};

enum lookup { PATH_FOUND, NO_PATH, LOOKUP_FAILED };

static bool parse_watch(const char *line, struct watch *watch) {
    struct file_handle *handle = &watch->handle;
    const char *fields = strstr(line, " fhandle-bytes:");
    int length = 0;
    return sscanf(line, "inotify wd:%*x ino:%" SCNx64 " sdev:%" SCNx64, &watch->inode, &watch->device) == 2 &&
           fields != NULL &&
           sscanf(fields, " fhandle-bytes:%x fhandle-type:%x f_handle:%n", &handle->handle_bytes,
                  (unsigned *)&handle->handle_type, &length) == 2 &&
           length > 0 && handle->handle_bytes <= MAX_HANDLE_SZ &&
           parse_hex(fields + length, handle->f_handle, handle->handle_bytes);
}

/* Opens `path` below `root` with O_PATH, and fills in `found`. Returns -1 on failure. */
static int open_below(int root, const char *path, struct statx *found) {
    struct open_how how = {.flags = O_PATH | O_NOFOLLOW | O_CLOEXEC,
                           .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_SYMLINKS};
    int fd = (int)syscall(SYS_openat2, root, path, &how, sizeof how);
    if (fd < 0 || statx(fd, "", AT_EMPTY_PATH, STATX_TYPE | STATX_INO | STATX_MNT_ID, found) == 0) return fd;
    close(fd);
    return -1;
}

/* Makes the mount the working directory. Fails if another mount covers the mount. */
static bool enter_mount(int root, const WatchMount *mount) {
    struct statx found;
    int fd = open_below(root, mount->path, &found);
    if (fd < 0) return false;
    bool is_entered = found.stx_mnt_id == mount->id && fchdir(fd) == 0;
    close(fd);
    return is_entered;
}

/* A FUSE file handle starts with the high and the low half of the node ID. */
static enum lookup ask_homefs(const struct watch *watch, char *path) {
    char name[sizeof HOMEFS_PATH_XATTR + 16];
    uint32_t halves[2];
    if (watch->handle.handle_bytes < sizeof halves) return LOOKUP_FAILED;
    memcpy(halves, watch->handle.f_handle, sizeof halves);
    snprintf(name, sizeof name, HOMEFS_PATH_XATTR ".%x", halves[1]);
    ssize_t length = getxattr(".", name, path, PATH_MAX - 1);
    if (length < 0) return errno == ENODATA || errno == ESTALE ? NO_PATH : LOOKUP_FAILED;
    path[length] = '\0';
    return PATH_FOUND;
}

/* The kernel also reports a path for a file that is deleted or outside the mount, so the path is verified. */
static enum lookup ask_kernel(int root, struct watch *watch, char *path) {
    char name[32];
    struct statx found;
    int fd = open_by_handle_at(AT_FDCWD, &watch->handle, O_PATH | O_CLOEXEC);
    if (fd < 0) return errno == ESTALE ? NO_PATH : LOOKUP_FAILED;
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    ssize_t length = read_proc_link(AT_FDCWD, name, path, PATH_MAX);
    close(fd);
    if (length < 0) return LOOKUP_FAILED;
    if ((fd = open_below(root, path, &found)) < 0) return errno == EACCES ? LOOKUP_FAILED : NO_PATH;
    close(fd);
    return found.stx_ino == watch->inode ? PATH_FOUND : NO_PATH;
}

/* CRIU follows a symbolic link, and so cannot restore a watch on the link itself. */
static bool is_symlink(int root, const char *path) {
    struct statx found;
    int fd = open_below(root, path, &found);
    if (fd >= 0) close(fd);
    return fd >= 0 && S_ISLNK(found.stx_mode);
}

/* Prints nothing unless the list of paths is known to be complete. */
static void print_watch(const WatchesQuery *query, int root, struct watch *watch) {
    static char texts[MAX_PATHS][PATH_MAX];
    char *paths[MAX_PATHS];
    size_t count = 0;
    bool is_examined = false;
    for (size_t i = 0; i < query->n_mounts; i++) {
        if (query->mounts[i]->device != watch->device || !enter_mount(root, query->mounts[i])) continue;
        if (count == MAX_PATHS) return;
        char *path = paths[count] = texts[count];
        enum lookup result =
            query->homefs_user != NULL ? ask_homefs(watch, path) : ask_kernel(root, watch, path);
        if (result == LOOKUP_FAILED) return;
        if (result == PATH_FOUND && !is_symlink(root, path)) count++;
        is_examined = true;
    }
    if (is_examined)
        print_result(CONTROL(watched_file, .inode = watch->inode, .n_paths = count, .paths = paths));
}

static void print_watches(const WatchesQuery *query) {
    struct process_handle process;
    struct watch watch;
    char name[32], line[LINE_BYTES];
    if (!open_expected_process(&process, query->inotify->process)) return;
    snprintf(name, sizeof name, "fdinfo/%d", query->inotify->fd);
    const int root = openat(process.directory, "root", O_PATH | O_CLOEXEC);
    FILE *info = fdopen(openat(process.directory, name, O_RDONLY | O_CLOEXEC), "r");
    if (root < 0 || info == NULL || !verify_process(&process) ||
        (query->homefs_user != NULL && !become_user(query->homefs_user)))
        return;
    const long long deadline_ms = now_ms() + MAX_DURATION_MS;
    for (int count = 0; read_line(line, sizeof line, info); count++) {
        line[strcspn(line, "\n")] = '\0';
        if (!parse_watch(line, &watch)) continue;
        print_watch(query, root, &watch);
        if (!query->is_exhaustive && (count >= MAX_WATCHES || now_ms() > deadline_ms)) break;
    }
    fclose(info);
}

/* Uses a child process, because the lookups change the working directory and the credentials. */
void query_watches(const WatchesQuery *query) {
    if (!fork_for_results("the lookup of the watched files")) return;
    print_watches(query);
    exit(0);
}
