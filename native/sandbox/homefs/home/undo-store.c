/*
 * Storage of the undo log, in the homefs file server on the home node. See undo-store.h. The directory holds:
 *
 *   records   the header, and the tables of savepoints.c, name-log.c and content-log.c, as shared mappings
 *   blocks    the overwritten blocks (content-log.c)
 *   nodes     the name and identity of each file that a record refers to (inodes.c)
 *   NUMBER    a copy of the removed file that had this node ID (name-log.c)
 */
#include "sandbox/homefs/home/undo-store.h"

#include "sandbox/common/supervisor.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* Increase after any change to the stored structures, because a server can outlive an upgrade of krg. */
enum { FORMAT = 1 };

static struct {
    uint64_t format; /* 0 until the log is sealed */
    uint64_t size;   /* of the file `records` */
    uint64_t incomplete_since;
} *header;
static int directory = -1, records = -1;
static size_t mapped_bytes;
static bool is_reopened;

static void abandon_store(void) {
    if (directory >= 0) close(directory);
    directory = -1;
}

void create_undo_store(const char *path, const struct user *user) {
    if (mkdir(path, 0700) != 0) return;
    directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fchown(directory, user->uid, user->gid) != 0) abandon_store();
}

bool reopen_undo_store(const char *path, const struct user *user) {
    struct stat status;
    is_reopened = true;
    directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return fstat(directory, &status) == 0 && status.st_uid == user->uid;
}

bool is_log_reopened(void) {
    return is_reopened;
}

int undo_directory(void) {
    return directory;
}

int open_undo_file(const char *name) {
    return openat(directory, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC | (is_reopened ? 0 : O_CREAT), 0600);
}

/* Allocates the disk space in advance, because a store to a hole raises SIGBUS on a full disk. */
static void *map_records(size_t size) {
    struct stat file;
    size_t page = (size_t)getpagesize(), offset = mapped_bytes;
    mapped_bytes += (size + page - 1) / page * page;
    bool has_space =
        directory >= 0 &&
        (is_reopened ? fstat(records, &file) == 0 && (size_t)file.st_size >= mapped_bytes
                     : posix_fallocate(records, (off_t)offset, (off_t)(mapped_bytes - offset)) == 0);
    void *memory =
        has_space ? mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, records, (off_t)offset) : MAP_FAILED;
    if (memory != MAP_FAILED) return memory;
    abandon_store();
    return allocate_shared(size, true);
}

void *allocate_log(size_t size) {
    if (header == NULL) {
        /* The mappings hold the lock until the last process that can change the log has exited. */
        if (directory >= 0 && flock(records = open_undo_file("records"), LOCK_EX) != 0) abandon_store();
        header = map_records(sizeof *header);
    }
    return map_records(size);
}

bool seal_undo_store(void) {
    if (records >= 0) close(records);
    if (directory >= 0 && !is_reopened) {
        header->size = mapped_bytes;
        header->format = FORMAT;
    }
    return directory >= 0 && header->format == FORMAT && header->size == mapped_bytes;
}

void mark_store_incomplete(uint64_t savepoint) {
    if (savepoint > header->incomplete_since) header->incomplete_since = savepoint;
}

bool is_store_complete(uint64_t savepoint) {
    return header->incomplete_since < savepoint;
}
