/*
 * Undo log for file contents, in the homefs file server on the home node. At each checkpoint of a remote
 * process tree, the agent sets a savepoint (see savepoints.h). Before the tree first overwrites a block after
 * a savepoint, this module copies the block to a file of its own, so that a rollback can restore the contents
 * that the checkpoint expects.
 *
 * A "foreign" change is a change by any process outside the tree. A rollback would destroy foreign changes,
 * so a tree is not rolled back if one of the files has any.
 */
#include "sandbox/homefs/home/content-log.h"

#include "sandbox/common/ghost-name.h"
#include "sandbox/homefs/home/dry-run.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/undo-store.h"
#include "sandbox/homefs/home/watches.h"

#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <string.h>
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
    /* The size and mtime after the tree's last change; valid in the file's latest WHOLE_FILE record. */
    uint64_t last_size;
    struct timespec last_mtime;
    uint32_t active_requests;   /* FUSE requests that are changing the file right now */
    uint64_t foreign_change_ms; /* Unix time of the first foreign change since this record; 0: none */
    uint32_t node, tree_pid;
    uint32_t next;    /* next record in the hash bucket, as index + 1 */
    bool is_in_doubt; /* a worker was killed during a change, so `last_size` and `last_mtime` are unknown */
    bool is_new; /* the tree created the file, so the name log removes the file and nothing is restored */
};

/* Ring buffer of the most recent records. Each slot owns one block of `store_fd`. */
static struct {
    uint64_t count;
    struct change records[MAX_CHANGES];
} *content_log; /* see allocate_log() */
static uint32_t buckets[BUCKETS];
static int store_fd = -1; /* holds the saved blocks */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_content_log(int temp_directory) {
    content_log = allocate_log(sizeof *content_log);
    store_fd = undo_directory() >= 0
                   ? open_undo_file("blocks")
                   : openat(temp_directory, ".", O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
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

/* Whether the record pins the inode, so that a rollback can find the file. */
static bool pins_node(const struct change *change) {
    return change->offset == WHOLE_FILE && change->node != 0;
}

static void record_result(struct change *change, const struct stat *file) {
    change->last_size = (uint64_t)file->st_size;
    change->last_mtime = file->st_mtim;
    change->is_in_doubt = false;
}

void recover_content_log(void) {
    /* A killed worker may have left the next record half written. */
    struct change *next = &content_log->records[content_log->count % MAX_CHANGES];
    if (next->ino != 0) mark_unrecoverable(next->tree_pid, next->savepoint);
    next->ino = 0;
    uint64_t first = content_log->count > MAX_CHANGES ? content_log->count - MAX_CHANGES : 0;
    for (uint64_t i = first; i < content_log->count; i++) {
        struct change *change = &content_log->records[i % MAX_CHANGES];
        if (change->ino != 0 && is_saved_copy(change->node))
            identify_node(change->node, &change->dev, &change->ino);
        if (is_gone_with_server(change->node))
            change->ino = 0; /* the name log checks whether a name needs the file */
        if (change->ino == 0) continue;
        index_change(change);
        if (pins_node(change) && pin_node(change->node) < 0) {
            change->node = 0;
            mark_unrecoverable(change->tree_pid, change->savepoint);
        }
        change->is_in_doubt |= change->active_requests > 0;
        change->active_requests = 0;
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

/*
 * No fanotify watch has replaced those of a dead server, so an interrupted change cannot be told from a later
 * change by another process.
 */
static bool may_be_own_change(const struct change *latest) {
    return latest->is_in_doubt && !is_log_reopened();
}

static bool is_as_left(const struct change *latest, const struct stat *file) {
    return may_be_own_change(latest) || (latest->last_size == (uint64_t)file->st_size &&
                                         latest->last_mtime.tv_sec == file->st_mtim.tv_sec &&
                                         latest->last_mtime.tv_nsec == file->st_mtim.tv_nsec);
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
 * tree, and otherwise NULL. Also compares the size and mtime, because fanotify does not report foreign writes
 * through a memory mapping.
 */
static struct change *begin_file_change(uint32_t tree_pid, const struct stat *file) {
    log_foreign_change_locked(tree_pid, file);
    struct change *latest = find_change(ANY_TREE, file, WHOLE_FILE);
    if (latest == NULL || latest->tree_pid != tree_pid) return NULL;
    bool has_foreign_change = latest->active_requests++ == 0 && !is_as_left(latest, file);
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
    if (pins_node(change)) unpin_node(change->node);
}

/* Evicts the oldest record if the log is full. The record's tree was warned when the log was half full. */
static struct change *allocate_change(void) {
    const struct change *halfway =
        &content_log->records[(content_log->count + MAX_CHANGES / 2) % MAX_CHANGES];
    if (halfway->ino != 0) request_checkpoint(halfway->tree_pid, halfway->savepoint);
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
    change.size = (uint64_t)length;
    add_change(at, change);
    return true;
}

/* Builds the WHOLE_FILE record, which describes a file before its first change after the latest savepoint.
 * `id` is 0 for a new file. */
static struct change make_file_change(uint32_t id, uint32_t tree_pid, const struct stat *file) {
    return (struct change){.dev = file->st_dev,
                           .ino = file->st_ino,
                           .savepoint = latest_savepoint(),
                           .offset = WHOLE_FILE,
                           .size = (uint64_t)file->st_size,
                           .modified = file->st_mtim,
                           .last_size = (uint64_t)file->st_size,
                           .last_mtime = file->st_mtim,
                           .node = id,
                           .tree_pid = tree_pid,
                           .is_new = id == 0};
}

/* A ghost needs no rollback, because a restart creates a new ghost from the checkpoint. */
static bool is_unlinked_ghost(int fd, const struct stat *file) {
    char path[PATH_MAX];
    ssize_t length = file->st_nlink == 0 ? readlink(proc_path(fd), path, sizeof path - 1) : -1;
    if (length < 0) return false;
    path[length] = '\0';
    const char *slash = strrchr(path, '/');
    return slash != NULL && is_ghost_name(slash + 1);
}

/*
 * Returns the file's WHOLE_FILE record for the latest savepoint, and creates the record if this is the first
 * change. Returns NULL if the change need not or cannot be logged.
 */
static const struct change *log_file_state(uint32_t tree_pid, int fd, const struct stat *file) {
    uint32_t id = find_node(file);
    const struct change *existing = begin_file_change(tree_pid, file);
    if (!is_undo_logged(tree_pid) || is_unlinked_ghost(fd, file)) return NULL;
    /* After a foreign change, the inode number of a new file may belong to another process's file. */
    if (existing != NULL && existing->savepoint == latest_savepoint() &&
        !(existing->is_new && existing->foreign_change_ms != 0))
        return existing;
    if (pin_node(id) < 0) {
        mark_unrecoverable(tree_pid, latest_savepoint());
        return NULL;
    }
    save_node(id);
    struct change *at = allocate_change();
    add_change(at, make_file_change(id, tree_pid, file));
    at->active_requests = 1;
    return at;
}

static void log_overwrite_locked(uint32_t tree_pid, int file, uint64_t from, uint64_t to) {
    struct stat now;
    if (fstat(file, &now) != 0) return mark_unrecoverable(tree_pid, latest_savepoint());
    if (!S_ISREG(now.st_mode)) return; /* the request fails, and a rollback would block on opening a FIFO */
    const struct change *existing = log_file_state(tree_pid, file, &now);
    if (existing == NULL || existing->is_new) return;
    const struct change file_change = *existing; /* copied, because store_block() may reuse the slot */
    uint64_t end = to < file_change.size ? to : file_change.size;
    if (from >= end) return;
    bool is_monitored =
        now.st_nlink <= 1 && (is_watched(parent_of_node(file_change.node)) || is_watched(file_change.node));
    if (!is_monitored || store_fd < 0) return mark_unloggable(tree_pid);
    if (end - from > MAX_TRUNCATED_BYTES) return mark_unrecoverable(tree_pid, file_change.savepoint);
    int reader = reopen(file, O_RDONLY);
    for (uint64_t at = from - from % BLOCK_BYTES; at < end && is_undo_logged(tree_pid); at += BLOCK_BYTES) {
        const struct change *block = find_change(tree_pid, &now, at);
        bool is_stored = block != NULL && block->savepoint == file_change.savepoint;
        if (!is_stored && !store_block(&file_change, reader, at))
            mark_unrecoverable(tree_pid, file_change.savepoint);
    }
    if (reader >= 0) close(reader);
}

void log_overwrite(uint32_t tree_pid, int file, uint64_t from, uint64_t to) {
    /*
     * A write through a read-only handle fails. Log nothing in that case, so that a rollback never writes
     * to a file that was only opened for reading.
     */
    if (latest_savepoint() == 0 || (fcntl(file, F_GETFL) & (O_PATH | O_ACCMODE)) == O_RDONLY) return;
    pthread_mutex_lock(&state_lock);
    log_overwrite_locked(tree_pid, file, from, to);
    pthread_mutex_unlock(&state_lock);
}

/* A rollback opens the file for writing, and only the file's owner and root can set an old mtime. */
static bool is_mtime_restorable(int file, const struct stat *status) {
    return S_ISREG(status->st_mode) && (status->st_uid == geteuid() || geteuid() == 0) &&
           faccessat(file, "", W_OK, AT_EACCESS | AT_EMPTY_PATH) == 0;
}

void log_time_change(uint32_t tree_pid, int file) {
    struct stat now;
    if (latest_savepoint() == 0 || fstat(file, &now) != 0) return;
    bool is_restorable = is_mtime_restorable(file, &now);
    pthread_mutex_lock(&state_lock);
    if (is_restorable) log_file_state(tree_pid, file, &now);
    else begin_file_change(tree_pid, &now);
    pthread_mutex_unlock(&state_lock);
}

void log_new_file(uint32_t tree_pid, const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    add_change(allocate_change(), make_file_change(0, tree_pid, file));
    pthread_mutex_unlock(&state_lock);
}

void finish_file_change(uint32_t tree_pid, int file) {
    struct stat now;
    if (content_log->count == 0) return;
    pthread_mutex_lock(&state_lock);
    struct change *change = fstat(file, &now) == 0 ? find_change(tree_pid, &now, WHOLE_FILE) : NULL;
    if (change != NULL) record_result(change, &now);
    if (change != NULL && change->active_requests > 0) change->active_requests--;
    pthread_mutex_unlock(&state_lock);
}

static struct change *from_end(uint64_t distance) {
    return &content_log->records[(content_log->count - distance) % MAX_CHANGES];
}

/*
 * Reclaims the free slots at the end of the log, so that short-lived files evict no records. A file that is
 * replaced by a newer file leaves its slot just before the end.
 */
static void reclaim_slots(void) {
    while (content_log->count > 0 && from_end(1)->ino == 0) content_log->count--;
    if (content_log->count < 2 || from_end(2)->ino != 0 || !from_end(1)->is_new) return;
    struct change *last = from_end(1);
    unindex_change(last);
    *from_end(2) = *last;
    index_change(from_end(2));
    last->ino = 0;
    content_log->count--;
}

void forget_contents(uint32_t tree_pid, const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    bool existing = content_log->count > 0 && find_change(ANY_TREE, file, WHOLE_FILE) != NULL;
    for (struct change *at = content_log->records; existing && at < content_log->records + MAX_CHANGES;
         at++) {
        /* Another tree that changed this file keeps its records, so that its rollback finds the conflict. */
        if (is_change_of(at, file) && (at->tree_pid == tree_pid || at->is_new)) drop_change(at);
    }
    reclaim_slots();
    pthread_mutex_unlock(&state_lock);
}

void log_foreign_change(uint32_t tree_pid, const struct stat *file) {
    if (content_log->count == 0) return;
    pthread_mutex_lock(&state_lock);
    if (file == NULL) mark_all_unrecoverable();
    else log_foreign_change_locked(tree_pid, file);
    pthread_mutex_unlock(&state_lock);
}

/*
 * Whether the file still has the name known to this server. A file that the sandbox itself removed also
 * passes. A file that another process moved does not pass, because the file may have been changed in a
 * directory that fanotify does not watch.
 */
static bool is_in_place(const struct change *change, const struct stat *file) {
    struct stat found;
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(change->node, name);
    if (directory == 0) return true;
    int fd = pin_node(directory);
    if (fd < 0) return false;
    bool exists = stat_as_forecast(fd, name, &found) == 0;
    unpin_node(directory);
    if (exists) identify_copy(&found, file->st_ino);
    return exists && found.st_ino == file->st_ino && found.st_dev == file->st_dev;
}

/*
 * Checks the file's latest record and its other records that the rollback covers. The tree's later writes
 * from other sandboxes do not matter, because their file servers restore the mtime when they roll those
 * writes back.
 */
static bool has_foreign_changes_locked(const struct rollback *rollback, const struct stat *file) {
    const struct change *latest = find_change(rollback->tree_pid, file, WHOLE_FILE);
    if (latest == NULL) return false;
    struct stat expected = *file;
    bool is_known = apply_forecast(&expected) || file->st_mode != 0;
    for (const struct change *at = latest;; at = &content_log->records[at->next - 1]) {
        bool is_covered = is_change_of(at, file) && at->offset == WHOLE_FILE &&
                          (at == latest || is_in_rollback(rollback, at->tree_pid, at->savepoint));
        if (is_covered && at->foreign_change_ms != 0 && at->foreign_change_ms < rollback->departed_ms)
            return true;
        if ((is_covered && at->is_new) || at->next == 0) return is_known && !is_as_left(latest, &expected);
    }
}

bool has_foreign_changes(const struct rollback *rollback, const struct stat *file) {
    pthread_mutex_lock(&state_lock);
    bool has_changes = has_foreign_changes_locked(rollback, file);
    pthread_mutex_unlock(&state_lock);
    return has_changes;
}

/* Returns an O_PATH descriptor of the copy with which a later server has replaced the record's file, or -1.
 */
static int open_copy(const struct change *change) {
    struct stat file;
    char name[NAME_MAX + 1];
    uint32_t parent = name_of_node(change->node, name);
    int directory = parent == 0 ? -1 : pin_node(parent);
    if (directory < 0) return -1;
    int fd = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    unpin_node(parent);
    if (fd < 0 || (fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && identify_copy(&file, change->ino)))
        return fd;
    close(fd);
    return -1;
}

/* Opens the record's file or its copy for writing. Returns -1 on failure. */
static int open_changed_file(const struct change *change) {
    int fd = pin_node(change->node);
    if (fd < 0) return -1;
    int copy = open_copy(change), writer = reopen(copy >= 0 ? copy : fd, O_WRONLY);
    if (copy >= 0) close(copy);
    unpin_node(change->node);
    return writer;
}

/* Like fstat(2) on the result of open_changed_file(), but gives a copy the inode number of the original. */
static bool stat_changed_file(const struct change *change, int writer, struct stat *file) {
    if (fstat(writer, file) != 0) return false;
    identify_copy(file, change->ino);
    return true;
}

/* A lock means that another process is in the middle of a transaction on the current contents. */
static bool check_file(struct rollback *rollback, const struct change *change) {
    struct stat now;
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    int writer = open_changed_file(change);
    if (writer < 0) return stop_rollback(rollback, ROLLBACK_OUTCOME__NOT_WRITABLE, change->node, "");
    bool is_locked = fcntl(writer, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    bool is_untouched = !is_locked && stat_changed_file(change, writer, &now) && is_change_of(change, &now) &&
                        is_in_place(change, &now) && !has_foreign_changes_locked(rollback, &now);
    close(writer);
    return is_untouched || stop_rollback(rollback, ROLLBACK_OUTCOME__CONFLICT, change->node, "");
}

static bool roll_back_change(struct rollback *rollback, const struct change *change) {
    static char block[BLOCK_BYTES];
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, change->modified};
    struct stat now;
    int writer = open_changed_file(change);
    bool done = writer >= 0;
    if (done && change->offset == WHOLE_FILE) {
        done = ftruncate(writer, (off_t)change->size) == 0;
        futimens(writer, times); /* succeeds only if the user owns the file */
    } else if (done) {
        ssize_t size = (ssize_t)change->size;
        done = size <= BLOCK_BYTES && pread(store_fd, block, change->size, store_offset(change)) == size &&
               pwrite(writer, block, change->size, (off_t)change->offset) == size;
    }
    /* If the rollback has to be continued later, this step must not pass for a foreign change. */
    struct change *latest =
        stat_changed_file(change, writer, &now) ? find_change(change->tree_pid, &now, WHOLE_FILE) : NULL;
    if (latest != NULL) record_result(latest, &now);
    /* The copy of a removed file (name-log.c) does not get the restored contents. */
    if (latest != NULL && now.st_nlink == 0) mark_store_incomplete(change->savepoint);
    if (writer >= 0) close(writer);
    return done || stop_rollback(rollback, ROLLBACK_OUTCOME__NOT_WRITABLE, change->node, "");
}

static bool needs_rollback(const struct rollback *rollback, const struct change *change) {
    return change->ino != 0 && !change->is_new &&
           is_in_rollback(rollback, change->tree_pid, change->savepoint);
}

bool check_contents(struct rollback *rollback) {
    bool ok = true;
    pthread_mutex_lock(&state_lock);
    for (const struct change *at = content_log->records; ok && at < content_log->records + MAX_CHANGES; at++)
        if (at->offset == WHOLE_FILE && needs_rollback(rollback, at)) ok = check_file(rollback, at);
    pthread_mutex_unlock(&state_lock);
    return ok;
}

bool roll_back_contents(struct rollback *rollback) {
    bool ok = true;
    pthread_mutex_lock(&state_lock);
    for (uint64_t i = 1; ok && i <= content_log->count && i <= MAX_CHANGES; i++) {
        struct change *change = from_end(i);
        if (!needs_rollback(rollback, change)) continue;
        if (rollback->is_dry_run && change->offset == WHOLE_FILE)
            forecast_contents(change->ino, change->size, change->modified);
        if (!rollback->is_dry_run && (ok = roll_back_change(rollback, change))) drop_change(change);
    }
    pthread_mutex_unlock(&state_lock);
    return ok;
}
