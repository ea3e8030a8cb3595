/*
 * The `prefetch` command of krg-user-files. Reads file ranges through a sandbox's FUSE mount of the home
 * node's files and discards the data, so that the pages are cached when a migrated process needs them.
 */
#include "lib/errors.h"
#include "lib/privileges.h"
#include "lib/sandbox.h"
#include "lib/syscall-filter.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <malloc.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { READERS = 16, CHUNK_BYTES = 1 << 20 };

static int root_fd;
static pthread_mutex_t input_lock = PTHREAD_MUTEX_INITIALIZER;

static void prefetch_range(const char *path, off_t at, off_t length, char *buffer) {
    struct open_how how = {.flags = O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC,
                           .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    struct stat file_stat;
    int file = (int)syscall(SYS_openat2, root_fd, path, &how, sizeof how);
    if (file < 0) return;
    if (fstat(file, &file_stat) != 0 || !S_ISREG(file_stat.st_mode)) length = 0;
    for (ssize_t count; length > 0; at += count, length -= count) {
        size_t wanted = length < CHUNK_BYTES ? (size_t)length : CHUNK_BYTES;
        if ((count = pread(file, buffer, wanted, at)) <= 0) break;
    }
    close(file);
}

static void *run_prefetch_thread(void *unused) {
    static char *line;
    static size_t size;
    char *buffer = malloc(CHUNK_BYTES);
    for (long long at = 0, length = 0; buffer != NULL;) {
        int path_offset = 0;
        pthread_mutex_lock(&input_lock);
        char *path = getdelim(&line, &size, '\0', stdin) > 0 &&
                             sscanf(line, "%lld %lld %n", &at, &length, &path_offset) == 2 && path_offset > 0
                         ? strdup(line + path_offset)
                         : NULL;
        pthread_mutex_unlock(&input_lock);
        if (path == NULL) break;
        prefetch_range(path, at, length, buffer);
        free(path);
    }
    free(buffer);
    return unused;
}

void prefetch_files(const char *sandbox_holder, unsigned uid, unsigned gid) {
    static const struct syscall_rule RULES[] = {ALLOW(openat2), ALLOW(pread64), ALLOW_THREADS};
    pthread_t readers[READERS];
    int count = 0;
    root_fd = open_holder_file(sandbox_holder, "root", O_PATH | O_DIRECTORY);
    if (root_fd < 0) die(EXIT_REFUSED, "cannot find the sandbox: %m");
    /*
     * The sandbox's FUSE mount rejects a process unless its real, effective and saved IDs all match the
     * user's.
     */
    if (!switch_credentials(&(struct user){.uid = uid, .gid = gid}, uid == 0 ? 1 << CAP_DAC_READ_SEARCH : 0))
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
    mallopt(M_ARENA_MAX, 1); /* glibc would read the number of CPUs from /sys */
    if (!ALLOW_ONLY_SYSCALLS(RULES)) die(EXIT_REFUSED, "%s", failure());
    while (count < READERS && pthread_create(&readers[count], NULL, run_prefetch_thread, NULL) == 0) count++;
    while (count > 0) pthread_join(readers[--count], NULL);
}
