/*
 * Undo log for file contents, in the homefs file server on the home node. At each checkpoint of a remote
 * process tree, the agent sets a savepoint (see savepoints.h). Before the tree first overwrites a block after
 * a savepoint, this module copies the block to a temporary file, so that a rollback can restore the contents
 * that the checkpoint expects.
 *
 * A "foreign" change is a change by any process outside the tree. A rollback would destroy foreign changes,
 * so a tree's contents are not rolled back if one of the files has any.
 */
#include "homefs/home/content-log.h"

#include "homefs/home/inodes.h"
#include "homefs/home/proc-path.h"
#include "homefs/home/savepoints.h"
#include "homefs/home/watches.h"
#include "lib/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { BLOCK_BYTES = 1 << 16, MAX_CHANGES = 4096, BUCKETS = 4096 };

static const uint32_t ANY_TREE = UINT32_MAX; /* wildcard for a tree PID */
static const uint64_t WHOLE_FILE = UINT64_MAX, MAX_TRUNCATED_BYTES = 1 << 26;

struct change {
    uint64_t dev, ino; /* ino 0: the record is free */
    uint64_t savepoint;
    /*
     * Offset of the saved block. WHOLE_FILE marks the record of the file's size and mtime, which precedes the
     * records of the file's blocks.
     */
    uint64_t offset;
    uint64_t size;
    struct timespec modified;
    struct timespec last_mtime; /* mtime after the tree's last change; in the latest WHOLE_FILE record */
    uint32_t active_requests;   /* FUSE requests that are changing the file right now */
    uint64_t foreign_change_ms; /* Unix time of the first foreign change since this record; 0: none */
    uint32_t node, tree_pid;
    bool is_pinned;      /* the inode is pinned, so that a rollback can find the file */
    uint32_t next;       /* next record in the hash bucket, as index + 1 */
    bool skips_rollback; /* not restored: a new file, or a truncation whose data cannot be saved */
};

/* Ring buffer of the most recent records. Each slot owns one block of `store_fd`. */
static struct {
    uint64_t count;
    struct change records[MAX_CHANGES];
} *content_log; /* shared memory; outlives a killed worker process */
static uint32_t buckets[BUCKETS];
static int store_fd = -1; /* unnamed temporary file that holds the saved blocks */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_content_log(int store_directory) {
    content_log = allocate_shared(sizeof *content_log, true);
    store_fd = openat(store_directory, ".", O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
}

int content_store_descriptor(void) {
    return store_fd;
}

static uint32_t *bucket_of(uint64_t ino, uint64_t offset) {
    return &buckets[((ino * 0x9E3779B97F4A7C15ULL ^ (offset / BLOCK_BYTES) * 0xC2B2AE3D27D4EB4FULL) >> 40) %
                    BUCKETS];
}

static void index_change(struct change *change) {
    uint32_t *bucket = bucket_of(change->ino, change->offset);
    change->next = *bucket;
    *bucket = 1 + (uint32_t)(change - content_log->records);
}

void recover_content_log(void) {
    /* A killed worker may have left the next record half written. */
    struct change *next = &content_log->records[content_log->count % MAX_CHANGES];
    if (next->ino != 0) mark_unrecoverable(next->tree_pid, next->savepoint);
    next->ino = 0;
    uint64_t first = content_log->count > MAX_CHANGES ? content_log->count - MAX_CHANGES : 0;
    for (uint64_t i = first; i < content_log->count; i++) {
        struct change *change = &content_log->records[i % MAX_CHANGES];
        if (change->ino == 0) continue;
        change->active_requests = 0;
        index_change(change);
        if (!change->is_pinned || pin_node(change->node) >= 0) continue;
        change->is_pinned = false;
        mark_unrecoverable(change->tree_pid, latest_savepoint());
    }
}

static bool is_change_of(const struct change *change, const struct stat *file) {
    return change->ino == file->st_ino && change->dev == file->st_dev;
}

/* Returns the most recent record for this tree, file and offset, or NULL. */
static struct change *find_change(uint32_t tree_pid, const struct stat *file, uint64_t offset) {
    for (uint32_t at = *bucket_of(file->st_ino, offset); at != 0; at = content_log->records[at - 1].next) {
        struct change *change = &content_log->records[at - 1];
        if (is_change_of(change, file) && change->offset == offset &&
            (tree_pid == ANY_TREE || change->tree_pid == tree_pid))
            return change;
    }
    return NULL;
}

static uint64_t wall_clock_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

bool is_same_time(const struct timespec *left, const struct timespec *right) {
    return left->tv_sec == right->tv_sec && left->tv_nsec == right->tv_nsec;
}

/*
 * Records that `tree_pid` changes a file that another tree changed last. Rolling back the other tree would
 * destroy this change. Only the latest record needs `foreign_change_ms`, because the record of each earlier
 * tree got that time when the next tree wrote.
 */
static void log_foreign_change_locked(uint32_t tree_pid, const struct stat *file) {
    struct change *latest = find_change(ANY_TREE, file, WHOLE_FILE);
    if (latest != NULL && latest->tree_pid != tree_pid && latest->foreign_change_ms == 0)
        latest->foreign_change_ms = wall_clock_ms();
}

/*
 * Registers the start of a change. Returns the file's latest WHOLE_FILE record if the record belongs to this
 * tree, and otherwise NULL. Also compares the mtime, because fanotify does not report foreign writes through
 * a memory mapping.
 */
static struct change *begin_file_change(uint32_t tree_pid, const struct stat *file) {
    log_foreign_change_locked(tree_pid, file);
    struct change *latest = find_change(ANY_TREE, file, WHOLE_FILE);
    if (latest == NULL || latest->tree_pid != tree_pid) return NULL;
    bool has_foreign_change =
        latest->active_requests++ == 0 && !is_same_time(&file->st_mtim, &latest->last_mtime);
    if (has_foreign_change && latest->foreign_change_ms == 0) latest->foreign_change_ms = wall_clock_ms();
    return latest;
}

static void unindex_change(const struct change *change) {
    uint32_t *at = bucket_of(change->ino, change->offset),
             slot = 1 + (uint32_t)(change - content_log->records);
    while (*at != slot) at = &content_log->records[*at - 1].next;
    *at = change->next;
}

static void drop_change(struct change *change) {
    unindex_change(change);
    change->ino = 0;
    if (change->is_pinned) unpin_node(change->node);
}

static struct change *allocate_change(void) {
    struct change *change = &content_log->records[content_log->count % MAX_CHANGES];
    if (change->ino == 0) return change;
    mark_unrecoverable(change->tree_pid, change->savepoint);
    drop_change(change);
    return change;
}

static void add_change(struct change *at, struct change change) {
    *at = change;
    index_change(at);
    content_log->count++;
}

static off_t store_offset(const struct change *change) {
    return (off_t)(change - content_log->records) * BLOCK_BYTES;
}

static bool store_block(const struct change *file_change, int reader, uint64_t offset) {
    static char block[BLOCK_BYTES];
    struct change *at = allocate_change(), change = *file_change;
    ssize_t length = pread(reader, block, BLOCK_BYTES, (off_t)offset);
    if (length < 0 || pwrite(store_fd, block, (size_t)length, store_offset(at)) != length) return false;
    change.offset = offset;
    change.is_pinned = false;
    change.size = (uint64_t)length;
    add_change(at, change);
    return true;
}

/* Builds the WHOLE_FILE record, which describes a file before its first change after the latest savepoint. */
static struct change make_file_change(uint32_t id, uint32_t tree_pid, const struct stat *file,
                                      bool skips_rollback) {
    return (struct change){.dev = file->st_dev,
                           .ino = file->st_ino,
                           .savepoint = latest_savepoint(),
                           .offset = WHOLE_FILE,
                           .size = (uint64_t)file->st_size,
                           .modified = file->st_mtim,
                           .last_mtime = file->st_mtim,
                           .node = id,
                           .tree_pid = tree_pid,
                           .is_pinned = !skips_rollback,
                           .skips_rollback = skips_rollback};
}

/*
 * Returns the file's WHOLE_FILE record for the latest savepoint, and creates the record if this is the first
 * change. Returns NULL if the change need not or cannot be logged.
 */
static const struct change *log_file_state(uint32_t tree_pid, const struct stat *file, uint64_t from,
                                           uint64_t to) {
    uint32_t id = find_node(file);
    const struct change *existing = begin_file_change(tree_pid, file);
    if (!is_undo_logged(tree_pid)) return NULL;
    uint64_t size = (uint64_t)file->st_size;
    bool is_monitored =
        store_fd >= 0 && file->st_nlink <= 1 && (is_watched(parent_of_node(id)) || is_watched(id));
    bool truncates = to == END_OF_FILE;
    /* Data that other processes have written to a new file needs the same protection as in any other file. */
    bool has_foreign_change =
        existing != NULL && existing->skips_rollback && existing->foreign_change_ms != 0 && from < size;
    if (existing != NULL && existing->savepoint == latest_savepoint() && !has_foreign_change) return existing;
    if (!is_monitored && !truncates && from >= size) return NULL;
    bool skips_rollback = truncates && (!is_monitored || size > from + MAX_TRUNCATED_BYTES);
    if (!skips_rollback && (!is_monitored || pin_node(id) < 0)) {
        mark_unrecoverable(tree_pid, latest_savepoint());
        return NULL;
    }
    struct change *at = allocate_change();
    add_change(at, make_file_change(id, tree_pid, file, skips_rollback));
    at->active_requests = 1;
    return at;
}

static void log_overwrite_locked(uint32_t tree_pid, int file, uint64_t from, uint64_t to) {
    struct stat now;
    const struct change *existing = fstat(file, &now) == 0 ? log_file_state(tree_pid, &now, from, to) : NULL;
    if (existing == NULL || existing->skips_rollback) return;
    const struct change file_change = *existing; /* copied, because store_block() may reuse the slot */
    uint64_t end = to < file_change.size ? to : file_change.size;
    int reader = from < end ? reopen(file, O_RDONLY) : -1;
    for (uint64_t at = from - from % BLOCK_BYTES; from < end && at < end && is_undo_logged(tree_pid);
         at += BLOCK_BYTES) {
        const struct change *block = find_change(tree_pid, &now, at);
        bool is_stored = block != NULL && block->savepoint == file_change.savepoint;
        if (!is_stored && !store_block(&file_change, reader, at))
            mark_unrecoverable(tree_pid, file_change.savepoint);
    }
    if (reader >= 0) close(reader);
}

void log_overwrite(uint32_t tree_pid, int file, uint64_t from, uint64_t to) {
    /*
     * An untrusted remote node can request a write through a read-only handle. Log nothing in that case, so
     * that a rollback never writes to a file that the node may only read.
     */
    if (latest_savepoint() == 0 || (fcntl(file, F_GETFL) & (O_PATH | O_ACCMODE)) == O_RDONLY) return;
    pthread_mutex_lock(&state_lock);
    log_overwrite_locked(tree_pid, file, from, to);
    pthread_mutex_unlock(&state_lock);
}

bool log_growth(uint32_t tree_pid, int file) {
    struct stat now;
    if (content_log->count == 0) return false;
    pthread_mutex_lock(&state_lock);
    const struct change *existing = fstat(file, &now) == 0 ? find_change(ANY_TREE, &now, WHOLE_FILE) : NULL;
    bool logged = existing != NULL && existing->tree_pid == tree_pid &&
                  (existing->savepoint == latest_savepoint() || !existing->skips_rollback);
    if (logged) logged = log_file_state(tree_pid, &now, (uint64_t)now.st_size, (uint64_t)now.st_size) != NULL;
    else if (existing != NULL) begin_file_change(tree_pid, &now);
    pthread_mutex_unlock(&state_lock);
    return logged;
}

void log_new_file(uint32_t tree_pid, const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    add_change(allocate_change(), make_file_change(0, tree_pid, file, true));
    pthread_mutex_unlock(&state_lock);
}

void finish_file_change(uint32_t tree_pid, int file) {
    struct stat now;
    if (content_log->count == 0) return;
    pthread_mutex_lock(&state_lock);
    struct change *change = fstat(file, &now) == 0 ? find_change(tree_pid, &now, WHOLE_FILE) : NULL;
    if (change != NULL) change->last_mtime = now.st_mtim;
    if (change != NULL && change->active_requests > 0) change->active_requests--;
    pthread_mutex_unlock(&state_lock);
}

void forget_contents(uint32_t tree_pid, const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    bool existing = content_log->count > 0 && find_change(ANY_TREE, file, WHOLE_FILE) != NULL;
    for (struct change *at = content_log->records; existing && at < content_log->records + MAX_CHANGES;
         at++) {
        if (!is_change_of(at, file)) continue;
        /* Another tree that overwrote this file can no longer get the old contents back. */
        if (at->tree_pid != tree_pid && !at->skips_rollback) mark_unrecoverable(at->tree_pid, at->savepoint);
        drop_change(at);
    }
    /* Reclaim trailing free slots, so that short-lived files such as database journals evict no records. */
    while (content_log->count > 0 && content_log->records[(content_log->count - 1) % MAX_CHANGES].ino == 0)
        content_log->count--;
    pthread_mutex_unlock(&state_lock);
}

void log_foreign_change(uint32_t tree_pid, const struct stat *file) {
    if (content_log->count == 0) return;
    pthread_mutex_lock(&state_lock);
    if (file == NULL) mark_all_unrecoverable();
    else log_foreign_change_locked(tree_pid, file);
    pthread_mutex_unlock(&state_lock);
}

/* Returns an O_PATH descriptor that is valid until unpin_node(), or -errno if the file is gone. */
static int pin_changed_file(const struct change *change) {
    uint64_t dev, ino;
    int fd = pin_node(change->node);
    if (fd < 0) return fd;
    identify_node(change->node, &dev, &ino);
    if (dev == change->dev && ino == change->ino) return fd;
    unpin_node(change->node);
    return -ESTALE;
}

/*
 * Whether the file is an SQLite database with a rollback journal from another process, which is in a
 * transaction or died in one. SQLite would apply that journal to the restored contents.
 */
static bool has_foreign_journal(uint32_t tree_pid, int directory, const char *name) {
    char journal_name[NAME_MAX + sizeof "-journal"];
    struct stat found;
    snprintf(journal_name, sizeof journal_name, "%s-journal", name);
    if (fstatat(directory, journal_name, &found, AT_SYMLINK_NOFOLLOW) != 0 || found.st_size == 0)
        return false;
    const struct change *latest = find_change(ANY_TREE, &found, WHOLE_FILE);
    return latest == NULL || latest->tree_pid != tree_pid;
}

/*
 * Whether the file still has the name known to this server, and has no foreign SQLite journal. A file that
 * the sandbox itself removed also passes. A file that another process moved does not pass, because the file
 * may have been changed in a directory that fanotify does not watch.
 */
static bool is_in_place(const struct change *change, const struct stat *file) {
    struct stat found;
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(change->node, name);
    if (directory == 0) return true;
    int fd = pin_node(directory);
    if (fd < 0) return false;
    bool same = fstatat(fd, name, &found, AT_SYMLINK_NOFOLLOW) == 0 && found.st_ino == file->st_ino &&
                found.st_dev == file->st_dev && !has_foreign_journal(change->tree_pid, fd, name);
    unpin_node(directory);
    return same;
}

/*
 * Whether the file is as the tree left it at `departed_ms`. Later writes by the tree from other sandboxes do
 * not matter, because their file servers restore the mtime when they roll those writes back.
 */
static bool is_unmodified_by_others(const struct change *change, const struct stat *now,
                                    uint64_t departed_ms) {
    return (change->foreign_change_ms == 0 || change->foreign_change_ms >= departed_ms) &&
           is_same_time(&now->st_mtim, &find_change(change->tree_pid, now, WHOLE_FILE)->last_mtime);
}

bool is_changed_only_by(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms) {
    pthread_mutex_lock(&state_lock);
    const struct change *change = find_change(tree_pid, file, WHOLE_FILE);
    bool is_unmodified = change != NULL && is_unmodified_by_others(change, file, departed_ms);
    pthread_mutex_unlock(&state_lock);
    return is_unmodified;
}

bool has_foreign_changes(uint32_t tree_pid, const struct stat *file, uint64_t departed_ms) {
    pthread_mutex_lock(&state_lock);
    const struct change *change = find_change(tree_pid, file, WHOLE_FILE);
    bool mixed = change != NULL && !is_unmodified_by_others(change, file, departed_ms);
    pthread_mutex_unlock(&state_lock);
    return mixed;
}

void log_replacement(const struct stat *file, const struct stat *copy) {
    pthread_mutex_lock(&state_lock);
    struct change *change = find_change(ANY_TREE, file, WHOLE_FILE);
    if (change != NULL) {
        unindex_change(change);
        change->dev = copy->st_dev;
        change->ino = copy->st_ino;
        index_change(change);
    }
    pthread_mutex_unlock(&state_lock);
}

static bool is_untouched(const struct change *change, uint64_t departed_ms) {
    struct stat now;
    int fd = pin_changed_file(change);
    if (fd < 0) return false;
    bool untouched = fstat(fd, &now) == 0 && is_in_place(change, &now) &&
                     is_unmodified_by_others(change, &now, departed_ms);
    unpin_node(change->node);
    return untouched;
}

static bool roll_back_change(const struct change *change) {
    static char block[BLOCK_BYTES];
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, change->modified};
    int fd = pin_changed_file(change);
    if (fd < 0) return false;
    int writer = reopen(fd, O_WRONLY);
    bool done = writer >= 0;
    if (done && change->offset == WHOLE_FILE) {
        done = ftruncate(writer, (off_t)change->size) == 0;
        futimens(writer, times); /* succeeds only if the user owns the file */
    } else if (done) {
        ssize_t size = (ssize_t)change->size;
        done = pread(store_fd, block, change->size, store_offset(change)) == size &&
               pwrite(writer, block, change->size, (off_t)change->offset) == size;
    }
    if (writer >= 0) close(writer);
    unpin_node(change->node);
    return done;
}

static bool needs_rollback(const struct change *change) {
    return change->ino != 0 && !change->skips_rollback && is_in_rollback(change->tree_pid, change->savepoint);
}

void roll_back_contents(uint64_t departed_ms) {
    pthread_mutex_lock(&state_lock);
    for (const struct change *at = content_log->records; at < content_log->records + MAX_CHANGES; at++)
        if (at->offset == WHOLE_FILE && needs_rollback(at) && !is_untouched(at, departed_ms))
            mark_unrecoverable(at->tree_pid, at->savepoint);
    for (uint64_t i = content_log->count; i > 0 && i + MAX_CHANGES > content_log->count; i--) {
        struct change *change = &content_log->records[(i - 1) % MAX_CHANGES];
        if (!needs_rollback(change)) continue;
        if (is_unrecoverable(change->tree_pid) ? change->offset == WHOLE_FILE : !roll_back_change(change))
            count_skipped_change(change->tree_pid);
        drop_change(change);
    }
    pthread_mutex_unlock(&state_lock);
}
