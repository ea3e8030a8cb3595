/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. Finds the file of an inotify watch for a user's
 * CRIU, which may not open a file by its handle. The agent lists the paths of all watched files, each
 * followed by a NUL (agent/migration/source/watched-paths.ts).
 */
#include "base/system/no-libc.h"
#include "migration/preload/skip.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>

static const char LIST_NAME[] = "skip-list.watches"; /* see migration/criu-worker/scratch.h */
enum { MAX_PATHS = 1 << 19 };

struct identity {
    int mount_id;
    union {
        struct file_handle handle;
        char storage[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    };
};

static const char *paths[MAX_PATHS];
static uint32_t hashes[MAX_PATHS]; /* of the handles, so that a search needs no system call for each path */
static size_t path_count;

static bool identify(long directory, const char *path, struct identity *identity) {
    identity->handle.handle_bytes = MAX_HANDLE_SZ;
    return preload_syscall5(SYS_name_to_handle_at, directory, (long)path, (long)&identity->handle,
                            (long)&identity->mount_id, AT_EMPTY_PATH) == 0;
}

static uint32_t hash_of(const struct file_handle *handle) {
    uint32_t hash = 0;
    for (unsigned i = 0; i < handle->handle_bytes; i++) hash = hash * 31 + handle->f_handle[i];
    return hash;
}

static bool is_same_handle(const struct file_handle *a, const struct file_handle *b) {
    if (a->handle_bytes != b->handle_bytes || a->handle_type != b->handle_type) return false;
    for (unsigned i = 0; i < a->handle_bytes; i++)
        if (a->f_handle[i] != b->f_handle[i]) return false;
    return true;
}

static void load_paths(void) {
    struct identity file;
    const long fd = preload_syscall(SYS_open, (long)LIST_NAME, O_RDONLY | O_CLOEXEC, 0, 0);
    if (fd < 0) return;
    const long size = preload_syscall(SYS_lseek, fd, 0, SEEK_END, 0);
    const long text = preload_syscall6(SYS_mmap, (const long[6]){0, size, PROT_READ, MAP_PRIVATE, fd, 0});
    preload_syscall(SYS_close, fd, 0, 0, 0);
    for (long start = text, end = text; text > 0 && end < text + size && path_count < MAX_PATHS; end++) {
        if (*(const char *)end != '\0') continue;
        paths[path_count] = (const char *)start;
        if (identify(AT_FDCWD, paths[path_count], &file)) hashes[path_count++] = hash_of(&file.handle);
        start = end + 1;
    }
}

long open_listed_handle(int mount, const void *handle) {
    struct identity directory, file;
    const uint32_t hash = hash_of(handle);
    if (path_count == 0) load_paths();
    if (!identify(mount, "", &directory)) return -EPERM;
    for (size_t i = 0; i < path_count; i++)
        if (hashes[i] == hash && identify(AT_FDCWD, paths[i], &file) && file.mount_id == directory.mount_id &&
            is_same_handle(&file.handle, handle))
            return preload_syscall(SYS_open, (long)paths[i], O_PATH | O_NOFOLLOW | O_CLOEXEC, 0, 0);
    return -EPERM;
}
