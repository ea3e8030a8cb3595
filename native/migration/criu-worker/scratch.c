/* Creates the scratch directory of an unprivileged dump, and copies the images out of it. See scratch.h. */
#include "migration/criu-worker/scratch.h"

#include "base/system/errors.h"
#include "migration/criu/detached-mounts.h"
#include "migration/memory/disk-margin.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 20 };
enum { SCRATCH_BYTES = 1 << 30 }; /* for deleted files, and all images except the memory */
enum { MAX_NAME_LENGTH = 48 };    /* below MAX_NAME_BYTES of krg-pages, which sends the images */

/* Root's CRIU caches its kernel probe results in /run. An unprivileged CRIU cannot probe the kernel. */
static const char KERNEL_CACHE[] = "criu.kdat", KERNEL_CACHE_PATH[] = "/run/criu.kdat";
static const char DUMP_LOG[] = "dump.log";

/* Checks the margin for each chunk, because other dumps write to the same file system concurrently. */
static ssize_t copy_chunk(int to, int from, off_t remaining) {
    const size_t size = remaining < CHUNK_BYTES ? (size_t)remaining : CHUNK_BYTES;
    return has_disk_margin(to, size) ? sendfile(to, from, NULL, size) : -1;
}

/* Copies exactly `size` bytes into the new file `name`. Returns the new descriptor, or -1 after fail(). */
static int copy_to_new_file(int from, off_t size, int directory, const char *name) {
    int to = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t count = to >= 0 && (size > 0 || has_disk_margin(to, 0)) ? 1 : -1;
    while (count > 0 && size > 0 && (count = copy_chunk(to, from, size)) > 0) size -= count;
    if (count > 0) return to;
    if (count < 0) fail("cannot copy %s: %m", name);
    else fail("%s was truncated during the copy", name);
    if (to >= 0) close(to);
    return -1;
}

int create_scratch(uid_t uid, gid_t gid, bool holds_memory) {
    struct stat status;
    int scratch = create_detached_tmpfs(uid, gid, holds_memory ? 0 : SCRATCH_BYTES);
    if (scratch < 0) {
        fail("cannot create a tmpfs for the images: %m");
        return -1;
    }
    int cache = open(KERNEL_CACHE_PATH, O_RDONLY | O_CLOEXEC);
    if (cache < 0) return scratch;
    int copy =
        fstat(cache, &status) == 0 ? copy_to_new_file(cache, status.st_size, scratch, KERNEL_CACHE) : -1;
    bool ok = copy >= 0 && (fchown(copy, uid, gid) == 0 || fail("cannot hand over %s: %m", KERNEL_CACHE));
    close(cache);
    if (copy >= 0) close(copy);
    if (!ok) close(scratch);
    return ok ? scratch : -1;
}

/* Returns the rest of `name` after `stem`, if the rest is empty or starts with a dot. Otherwise returns NULL.
 */
static const char *suffix_after(const char *stem, const char *name) {
    const size_t length = strlen(stem);
    return strncmp(name, stem, length) == 0 && (name[length] == '\0' || name[length] == '.') ? name + length
                                                                                             : NULL;
}

static bool copy_input(int directory, const char *name, int scratch, const char *suffix) {
    struct stat status;
    char copy[sizeof SKIP_LIST + NAME_MAX];
    const int from = openat(directory, name, O_RDONLY | O_CLOEXEC);
    if (from < 0) return false;
    snprintf(copy, sizeof copy, SKIP_LIST "%s", suffix);
    const int to = fstat(from, &status) == 0 ? copy_to_new_file(from, status.st_size, scratch, copy) : -1;
    const bool ok = to >= 0 && fchmod(to, 0444) == 0;
    close(from);
    if (to >= 0) close(to);
    return ok;
}

bool copy_inputs(int scratch, const char *path) {
    char parent[PATH_MAX];
    const char *stem = basename(path);
    snprintf(parent, sizeof parent, "%.*s", (int)(stem - path), path);
    DIR *directory = opendir(parent);
    if (directory == NULL) return false;
    bool ok = true;
    for (const struct dirent *entry; ok && (entry = readdir(directory)) != NULL;) {
        const char *suffix = suffix_after(stem, entry->d_name);
        if (suffix != NULL) ok = copy_input(dirfd(directory), entry->d_name, scratch, suffix);
    }
    closedir(directory);
    return ok;
}

static bool is_own_entry(const char *name) {
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, KERNEL_CACHE) == 0 ||
           suffix_after(SKIP_LIST, name) != NULL;
}

/* The allowlist of names. No file that krg itself keeps next to the images has such a name. */
static bool is_criu_output(const char *name) {
    size_t stem_length = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-");
    if (strcmp(name, DUMP_LOG) == 0 || strcmp(name, "stats-dump") == 0) return true;
    return name[0] >= 'a' && stem_length > 0 && stem_length <= MAX_NAME_LENGTH &&
           strcmp(name + stem_length, ".img") == 0;
}

/* Copies one file, and deducts its size from `*budget_bytes`. The size is read only once. */
static bool copy_image(int scratch, int destination, const char *name, uint64_t *budget_bytes) {
    struct stat status;
    if (!is_criu_output(name)) return fail("the dump contains a file that is not a CRIU image");
    /* With O_NONBLOCK, neither a FIFO nor a lease can block the call. */
    int from = openat(scratch, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC), to = -1;
    if (from < 0) return fail("cannot open %s: %m", name);
    if (fstat(from, &status) != 0 || !S_ISREG(status.st_mode) || status.st_nlink != 1) {
        fail("%s is not a regular file with one name", name);
    } else if ((uint64_t)status.st_size > *budget_bytes) {
        fail("%s is sparse, or has grown since the dump ended", name);
    } else {
        *budget_bytes -= (uint64_t)status.st_size;
        to = copy_to_new_file(from, status.st_size, destination, name);
    }
    close(from);
    return to >= 0 && close(to) == 0;
}

bool copy_images(int scratch, int destination) {
    struct statfs usage;
    int fd = openat(scratch, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), count = 0;
    DIR *directory = fd < 0 || fstatfs(fd, &usage) != 0 ? NULL : fdopendir(fd);
    if (directory == NULL) return fail("cannot read the dump: %m");
    /* Root writes no more bytes than the user has allocated. */
    uint64_t budget_bytes = (uint64_t)(usage.f_blocks - usage.f_bfree) * (uint64_t)usage.f_bsize;
    bool ok = true;
    for (const struct dirent *entry; ok && (entry = readdir(directory)) != NULL;) {
        const char *name = entry->d_name;
        if (++count > MAX_IMAGE_FILES) ok = fail("the dump has more than %d files", MAX_IMAGE_FILES);
        else if (!is_own_entry(name)) ok = copy_image(fd, destination, name, &budget_bytes);
    }
    closedir(directory);
    return ok;
}

void write_dump_error(int destination, const char *message) {
    int log = openat(destination, DUMP_LOG, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (log < 0) return;
    dprintf(log, "Error (%s): %s\n", program_name, message);
    close(log);
}
