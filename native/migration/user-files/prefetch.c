/*
 * The `prefetch` command of krg-user-files. Reads file ranges through a sandbox's FUSE mount of the home
 * node's files and discards the data, so that the pages are cached when a migrated process needs them.
 */
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"
#include "sandbox/common/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { READERS = 16, CHUNK_BYTES = 1 << 20 };

static int root_fd;
static atomic_size_t next_range;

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

static void *run_prefetch_thread(void *argument) {
    const PrefetchRanges *list = argument;
    char *buffer = malloc(CHUNK_BYTES);
    for (size_t i; buffer != NULL && (i = next_range++) < list->n_ranges;) {
        const ResidentRange *range = list->ranges[i];
        if (range->offset > INT64_MAX) continue;
        prefetch_range(range->path, (off_t)range->offset,
                       range->bytes > INT64_MAX ? INT64_MAX : (off_t)range->bytes, buffer);
    }
    free(buffer);
    return NULL;
}

void prefetch_files(const PrefetchTarget *target) {
    static const struct syscall_rule RULES[] = {ALLOW(openat2), ALLOW(pread64), ALLOW_THREADS};
    pthread_t readers[READERS];
    int count = 0;
    const uid_t uid = target->uid;
    const struct process_ref holder = to_process_ref(target->sandbox_holder);
    root_fd = open_expected_holder_file(&holder, "root", O_PATH | O_DIRECTORY);
    if (root_fd < 0) die(EXIT_REFUSED, "cannot find the sandbox: %m");
    /*
     * The sandbox's FUSE mount rejects a process unless its real, effective and saved IDs all match the
     * user's.
     */
    if (!switch_credentials(&(struct user){.uid = uid, .gid = target->gid},
                            uid == 0 ? 1 << CAP_DAC_READ_SEARCH : 0))
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
    mallopt(M_ARENA_MAX, 1); /* glibc would read the number of CPUs from /sys */
    if (!ALLOW_ONLY_SYSCALLS(RULES)) die(EXIT_REFUSED, "%s", failure());
    PrefetchRanges *list = READ_REQUEST(prefetch_ranges);
    while (count < READERS && pthread_create(&readers[count], NULL, run_prefetch_thread, list) == 0) count++;
    while (count > 0) pthread_join(readers[--count], NULL);
    free_control(list);
}
