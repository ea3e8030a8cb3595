/*
 * Undo log for appends, in the homefs file server on the home node. At each checkpoint of a remote process
 * tree, the agent sets a savepoint (see savepoints.h). This module records each file's length before the
 * first append after a savepoint, so that a rollback can truncate the file. Otherwise a tree that restarts
 * from the checkpoint would append the same data twice.
 */
#include "homefs/home/append-log.h"

#include "homefs/home/content-log.h"
#include "homefs/home/inodes.h"
#include "homefs/home/proc-path.h"
#include "homefs/home/savepoints.h"
#include "lib/supervisor.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_FILES = 4096, MAX_LENGTHS = 256, PROBE_SLOTS = 8 };

struct length_record {
    uint64_t savepoint, size;
    struct timespec modified;
};

static const struct length_record UNKNOWN_LENGTH;

struct appended_file {
    uint64_t dev, ino; /* ino 0: the slot is free */
    uint32_t node;
    uint32_t tree_pid;          /* the process tree that appended last */
    uint64_t end;               /* file offset at which the last append ended */
    struct timespec last_mtime; /* mtime after the last append */
    /* The latest savepoint after which another writer's data was interleaved with the appends. */
    uint64_t interleaved_savepoint;
    /*
     * Number of lengths ever recorded. `lengths` is a ring buffer of the most recent records, each taken
     * before the first append after a savepoint.
     */
    uint64_t count;
    struct length_record lengths[MAX_LENGTHS];
};

static struct {
    struct appended_file files[MAX_FILES];
} *append_log; /* shared memory; outlives a killed worker process */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_append_log(void) {
    append_log = allocate_shared(sizeof *append_log, true);
}

void recover_append_log(void) {
    for (struct appended_file *file = append_log->files; file < append_log->files + MAX_FILES; file++)
        if (file->ino != 0 && pin_node(file->node) < 0) file->ino = 0;
}

static void release_file(struct appended_file *file) {
    if (file->ino != 0) unpin_node(file->node);
    file->ino = 0;
}

/* Returns the file's slot, or else a free slot, or else another file's slot, which the caller evicts. */
static struct appended_file *find_file(uint64_t dev, uint64_t ino) {
    struct appended_file *found = NULL;
    for (unsigned i = 0; i < PROBE_SLOTS; i++) {
        struct appended_file *file = &append_log->files[(ino + i) % MAX_FILES];
        if (file->dev == dev && file->ino == ino) return file;
        if (found == NULL && file->ino == 0) found = file;
    }
    return found != NULL ? found : &append_log->files[ino % MAX_FILES];
}

static const struct length_record *last_length(const struct appended_file *file) {
    return &file->lengths[(file->count + MAX_LENGTHS - 1) % MAX_LENGTHS];
}

void log_append(uint32_t tree_pid, int fd, const struct stat *before, size_t size) {
    struct stat now;
    uint64_t dev = before->st_dev, ino = before->st_ino, length = (uint64_t)before->st_size;
    if (!has_savepoint(tree_pid)) return;
    pthread_mutex_lock(&state_lock);
    struct appended_file *file = find_file(dev, ino);
    if (file->ino != ino || file->dev != dev) {
        uint32_t id = find_node(before);
        if (file->ino != 0) mark_incomplete(file->tree_pid, last_length(file)->savepoint);
        release_file(file);
        *file = (struct appended_file){.dev = dev, .node = id};
        if (pin_node(id) >= 0) file->ino = ino; /* pinned, so that a rollback can find the file */
    }
    const struct length_record *last = last_length(file);
    bool is_new_writer = file->count > 0 && file->tree_pid != tree_pid;
    if (is_new_writer) mark_incomplete(file->tree_pid, last->savepoint);
    if (is_new_writer || (file->count > 0 && length != file->end))
        file->interleaved_savepoint = last->savepoint;
    if (file->count == 0 || last->savepoint != latest_savepoint())
        file->lengths[file->count++ % MAX_LENGTHS] =
            (struct length_record){latest_savepoint(), length, before->st_mtim};
    file->tree_pid = tree_pid;
    file->end = length + size;
    if (fstat(fd, &now) == 0) file->last_mtime = now.st_mtim;
    pthread_mutex_unlock(&state_lock);
}

void forget_appends(uint32_t tree_pid, const struct stat *removed) {
    pthread_mutex_lock(&state_lock);
    struct appended_file *file = find_file(removed->st_dev, removed->st_ino);
    if (file->ino == removed->st_ino && file->dev == removed->st_dev) {
        if (file->tree_pid != tree_pid) mark_incomplete(file->tree_pid, last_length(file)->savepoint);
        release_file(file);
    }
    pthread_mutex_unlock(&state_lock);
}

/*
 * Returns the file's length at `savepoint`. Returns NULL if nothing was appended since, and &UNKNOWN_LENGTH
 * if records of later savepoints may have overwritten the record.
 */
static const struct length_record *length_at(const struct appended_file *file, uint64_t savepoint) {
    uint64_t first = file->count > MAX_LENGTHS ? file->count - MAX_LENGTHS : 0;
    for (uint64_t i = first; i < file->count; i++)
        if (file->lengths[i % MAX_LENGTHS].savepoint >= savepoint)
            return i == first && first > 0 ? &UNKNOWN_LENGTH : &file->lengths[i % MAX_LENGTHS];
    return NULL;
}

/*
 * Truncates the file to the recorded length, unless another writer has appended behind the tree's data.
 * Returns true if the file is now no longer than the target.
 */
static bool truncate_file(struct appended_file *file, struct length_record target) {
    struct stat now;
    char name[NAME_MAX + 1];
    uint64_t dev, ino;
    int node = pin_node(file->node);
    if (node < 0) return false;
    identify_node(file->node, &dev, &ino);
    int writer = dev == file->dev && ino == file->ino ? reopen(node, O_WRONLY | O_CLOEXEC) : -1;
    unpin_node(file->node);
    /* Fail if a process outside the sandbox has deleted or replaced the file. */
    bool is_present =
        writer >= 0 && fstat(writer, &now) == 0 && (now.st_nlink > 0 || name_of_node(file->node, name) == 0);
    /* A file that is short enough has already been truncated by another sandbox's file server. */
    bool longer = is_present && (uint64_t)now.st_size > target.size;
    bool done =
        is_present &&
        (!longer || ((uint64_t)now.st_size == file->end && ftruncate(writer, (off_t)target.size) == 0));
    if (done && longer) {
        /*
         * Restore the mtime too. File servers detect changes by other writers from the mtime, including the
         * server of the sandbox in which the tree ran earlier.
         */
        bool is_own_mtime = is_same_time(&now.st_mtim, &file->last_mtime);
        futimens(writer,
                 (struct timespec[]){{.tv_nsec = UTIME_OMIT}, is_own_mtime ? target.modified : now.st_mtim});
        if (is_own_mtime) finish_file_change(file->tree_pid, writer);
    }
    if (writer >= 0) close(writer);
    if (!done) return false;
    file->end = target.size;
    for (int i = 0; i < MAX_LENGTHS; i++)
        if (file->lengths[i].size > target.size) file->lengths[i].size = target.size;
    return true;
}

void roll_back_appends(void) {
    pthread_mutex_lock(&state_lock);
    for (struct appended_file *file = append_log->files; file < append_log->files + MAX_FILES; file++) {
        uint64_t savepoint = file->ino == 0 ? 0 : rollback_target(file->tree_pid);
        const struct length_record *target = savepoint == 0 ? NULL : length_at(file, savepoint);
        if (target != NULL && (target == &UNKNOWN_LENGTH || file->interleaved_savepoint >= savepoint ||
                               !truncate_file(file, *target)))
            count_skipped_change(file->tree_pid);
    }
    pthread_mutex_unlock(&state_lock);
}
