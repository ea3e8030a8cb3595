/*
 * Undo log for file names, in the homefs file server on the home node. At each checkpoint of a remote process
 * tree, the agent sets a savepoint (see savepoints.h). This module records the names that the tree creates,
 * renames and removes afterward, and reverses those changes in a rollback. Removed files are kept open
 * ("pinned"), up to a limit, so that they can be recreated.
 */
#include "homefs/home/name-log.h"

#include "homefs/home/append-log.h"
#include "homefs/home/content-log.h"
#include "homefs/home/exports.h"
#include "homefs/home/inodes.h"
#include "homefs/home/proc-path.h"
#include "homefs/home/savepoints.h"
#include "homefs/home/symlink-guard.h"
#include "homefs/home/temp-directories.h"
#include "homefs/home/watches.h"
#include "lib/file-btime.h"
#include "lib/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { MAX_CHANGES = 4096, MAX_PINNED = 1024, MAX_PINNED_BYTES = 1 << 28 };
static const char STAGED_NAME[] = "again";

struct location {
    uint32_t directory; /* FUSE node ID */
    uint64_t dev, ino;  /* of the directory, because the node ID may have been reused */
    char name[NAME_MAX + 1];
};

struct change {
    enum { CHANGE_NONE, CHANGE_CREATED, CHANGE_REMOVED, CHANGE_RENAMED } kind;
    uint32_t tree_pid;
    uint64_t savepoint, ino; /* `ino`: the file's inode number, but its size for CHANGE_REMOVED */
    uint32_t pinned;         /* node ID of the removed file, which stays open; 0: the file was not kept */
    int64_t btime_ns;        /* birth time of the created file; 0: unknown */
    struct location location, to;
    bool is_monitored; /* fanotify reports other processes' changes to the created file */
};

static struct {
    uint64_t count;
    uint64_t pinned, pinned_bytes; /* number and total size of the removed files that stay open */
    struct change records[MAX_CHANGES];
} *name_log; /* shared memory; outlives a killed worker process */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_name_log(void) {
    name_log = allocate_shared(sizeof *name_log, true);
}

void recover_name_log(void) {
    for (int i = 0; i < MAX_CHANGES && name_log->pinned > 0; i++) name_log->records[i].pinned = 0;
    name_log->pinned = name_log->pinned_bytes = 0;
}

static struct location make_location(uint32_t directory, const char *name) {
    struct location location = {.directory = directory};
    identify_node(directory, &location.dev, &location.ino);
    snprintf(location.name, sizeof location.name, "%s", name);
    return location;
}

static void release_change(struct change *change) {
    if (change->kind == CHANGE_REMOVED && change->pinned != 0) {
        name_log->pinned--;
        name_log->pinned_bytes -= change->ino;
        unpin_node(change->pinned);
    }
    change->kind = CHANGE_NONE;
}

static struct change *add_change(uint32_t tree_pid, int kind, struct location location) {
    struct change *change = &name_log->records[name_log->count++ % MAX_CHANGES];
    if (change->kind != CHANGE_NONE) mark_unrecoverable(change->tree_pid, change->savepoint);
    release_change(change);
    *change = (struct change){
        .kind = kind, .tree_pid = tree_pid, .savepoint = latest_savepoint(), .location = location};
    return change;
}

void log_creation(uint32_t tree_pid, uint32_t parent, int directory, const char *name) {
    struct stat file;
    if (!is_undo_logged(tree_pid) || fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    pthread_mutex_lock(&state_lock);
    struct change *change = add_change(tree_pid, CHANGE_CREATED, make_location(parent, name));
    change->ino = file.st_ino;
    change->btime_ns = file_btime_ns(directory, name);
    change->is_monitored = is_watched(parent);
    pthread_mutex_unlock(&state_lock);
    if (S_ISREG(file.st_mode) && file.st_nlink == 1) log_new_file(tree_pid, &file);
}

/*
 * Cancels the creation record of a file that the tree created and removed without a savepoint in between,
 * such as a database journal. Such a file leaves nothing to roll back. Returns true if a record was canceled.
 */
static bool cancel_creation(uint32_t tree_pid, const struct stat *file, uint32_t parent, const char *name) {
    for (uint64_t i = name_log->count; i > 0 && i + MAX_CHANGES > name_log->count; i--) {
        struct change *change = &name_log->records[(i - 1) % MAX_CHANGES];
        if (change->savepoint != latest_savepoint() || S_ISDIR(file->st_mode)) return false;
        if (change->kind == CHANGE_RENAMED && change->ino == file->st_ino) return false;
        bool is_creation = change->kind == CHANGE_CREATED && change->ino == file->st_ino &&
                           change->location.directory == parent;
        if (!is_creation || strcmp(change->location.name, name) != 0) continue;
        if (change->tree_pid != tree_pid) return false;
        change->kind = CHANGE_NONE;
        /* Reclaim the slot too, because a database creates one journal per transaction. */
        while (name_log->count > 0 &&
               name_log->records[(name_log->count - 1) % MAX_CHANGES].kind == CHANGE_NONE)
            name_log->count--;
        return true;
    }
    return false;
}

/* Logs a removal. Returns true if the log keeps the file pinned. */
static bool log_removal_locked(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id,
                               const struct stat *file) {
    if (!is_undo_logged(tree_pid) || (file->st_ino != 0 && cancel_creation(tree_pid, file, parent, name)))
        return false;
    struct change *change = add_change(tree_pid, CHANGE_REMOVED, make_location(parent, name));
    uint64_t size = (uint64_t)file->st_size;
    if (file->st_ino == 0 || name_log->pinned >= MAX_PINNED ||
        name_log->pinned_bytes + size > MAX_PINNED_BYTES)
        return false;
    name_log->pinned++;
    name_log->pinned_bytes += change->ino = size;
    change->pinned = id;
    return true;
}

/* Whether the log retains the file because another of its names was removed and may have to be restored. */
static bool is_pinned(uint32_t id) {
    for (int i = 0; i < MAX_CHANGES && name_log->pinned > 0; i++)
        if (name_log->records[i].kind == CHANGE_REMOVED && name_log->records[i].pinned == id) return true;
    return false;
}

void log_removal(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id) {
    struct stat file = {0};
    if (latest_savepoint() == 0) return;
    int fd = pin_node(id);
    if (fd >= 0 && fstat(fd, &file) == 0) log_foreign_change(tree_pid, &file);
    pthread_mutex_lock(&state_lock);
    bool is_retained = log_removal_locked(tree_pid, parent, name, id, &file);
    bool is_deleted = !is_retained && file.st_nlink == 0 && !is_pinned(id);
    pthread_mutex_unlock(&state_lock);
    if (fd < 0 || is_retained) return;
    if (is_deleted) {
        forget_appends(tree_pid, &file);
        forget_contents(tree_pid, &file);
    }
    unpin_node(id);
}

void log_rename(uint32_t tree_pid, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name) {
    struct stat file;
    if (latest_savepoint() == 0 || fstatat(directory, new_name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    log_foreign_change(tree_pid, &file);
    if (!is_undo_logged(tree_pid)) return;
    pthread_mutex_lock(&state_lock);
    struct change *change = add_change(tree_pid, CHANGE_RENAMED, make_location(from, name));
    change->to = make_location(to, new_name);
    change->ino = file.st_ino;
    pthread_mutex_unlock(&state_lock);
}

/* Returns an O_PATH descriptor that is valid until unpin_node(), or -errno if the directory is gone. */
static int pin_directory(const struct location *location) {
    uint64_t dev, ino;
    int fd = pin_node(location->directory);
    if (fd < 0) return fd;
    identify_node(location->directory, &dev, &ino);
    if (dev == location->dev && ino == location->ino) return fd;
    unpin_node(location->directory);
    return -ESTALE;
}

static bool roll_back_creation(const struct change *change, int directory, uint64_t departed_ms) {
    struct stat file;
    const char *name = change->location.name;
    if (fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT;
    if (change->btime_ns != 0 && file_btime_ns(directory, name) != change->btime_ns) return false;
    bool is_last_link = S_ISREG(file.st_mode) && file.st_size > 0 && file.st_nlink == 1;
    return file.st_ino == change->ino &&
           (!is_last_link ||
            (change->is_monitored && is_changed_only_by(change->tree_pid, &file, departed_ms))) &&
           remove_at(directory, name, S_ISDIR(file.st_mode) ? AT_REMOVEDIR : 0) == 0;
}

static bool copy_back(int removed, int directory, const char *name) {
    int from = reopen(removed, O_RDONLY);
    int to = create_file_at(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t count = from >= 0 && to >= 0 ? 1 : -1;
    while (count > 0) count = copy_file_range(from, NULL, to, NULL, MAX_PINNED_BYTES, 0);
    if (from >= 0) close(from);
    if (to >= 0) close(to);
    return count == 0;
}

/*
 * A remote node that is not fenced can put another file under the name at any time. The mode is therefore
 * limited according to the file that actually gets the mode.
 */
static bool restore_mode(int directory, const char *name, mode_t mode) {
    struct stat copy;
    int fd = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    bool done = fd >= 0 && fstat(fd, &copy) == 0 && !S_ISLNK(copy.st_mode) &&
                chmod(proc_path(fd), permitted_mode(mode, S_ISDIR(copy.st_mode))) == 0;
    if (fd >= 0) close(fd);
    return done;
}

/* Recreates a removed file under a new name, with its contents, owner, mode and timestamps. */
static bool make_copy(int removed, int directory, const char *name, const struct stat *file) {
    char target[PATH_MAX] = "";
    bool done = false;
    if (S_ISDIR(file->st_mode)) done = create_node_at(directory, name, S_IFDIR | 0700, 0) == 0;
    if (S_ISLNK(file->st_mode))
        done = readlinkat(removed, "", target, sizeof target - 1) > 0 &&
               create_symlink_at(target, directory, name) == 0;
    if (S_ISREG(file->st_mode)) done = copy_back(removed, directory, name);
    if (!done) return false;
    bool owned = fchownat(directory, name, file->st_uid, file->st_gid, AT_SYMLINK_NOFOLLOW) == 0;
    if (!S_ISLNK(file->st_mode)) done = restore_mode(directory, name, file->st_mode & (owned ? 07777 : 0777));
    utimensat(directory, name, (struct timespec[]){file->st_atim, file->st_mtim}, AT_SYMLINK_NOFOLLOW);
    return done;
}

/*
 * Recreates a removed file under `name`. A server that runs as root changes the copy's owner by name, and
 * must be sure that the name still refers to the copy. The copy is therefore built in a private directory and
 * then renamed into place.
 */
static bool recreate_file(int removed, int directory, const char *name, const struct stat *file) {
    struct stat stage_stat;
    char path[64];
    if (is_temp_directory(directory)) return make_copy(removed, directory, name, file); /* never for root */
    snprintf(path, sizeof path, "%s/.krg-undo-XXXXXX", proc_path(directory));
    int stage = mkdtemp(path) != NULL ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (stage < 0) return false;
    bool done = fstat(stage, &stage_stat) == 0 && stage_stat.st_uid == geteuid() &&
                (stage_stat.st_mode & 0777) == 0700 && make_copy(removed, stage, STAGED_NAME, file) &&
                syscall(SYS_renameat2, stage, STAGED_NAME, directory, name, RENAME_NOREPLACE) == 0;
    if (!done) unlinkat(stage, STAGED_NAME, S_ISDIR(file->st_mode) ? AT_REMOVEDIR : 0);
    close(stage);
    rmdir(path);
    return done;
}

static void retarget_location(struct location *location, uint32_t old, const struct location *new) {
    if (location->directory != old) return;
    location->directory = new->directory;
    location->dev = new->dev;
    location->ino = new->ino;
}

/*
 * Points the earlier records of a removed file at the recreated copy, so that the rollback continues with the
 * copy.
 */
static void retarget_changes(const struct change *removed, const struct stat *file, int directory) {
    struct stat now;
    const char *name = removed->location.name;
    int fd = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &now) != 0) return;
    struct location new = {.directory = add_node(fd, &now, removed->location.directory, name)};
    identify_node(new.directory, &new.dev, &new.ino);
    log_replacement(file, &now);
    for (struct change *change = name_log->records; change < name_log->records + MAX_CHANGES; change++) {
        if ((change->kind == CHANGE_CREATED || change->kind == CHANGE_RENAMED) &&
            change->ino == file->st_ino) {
            change->ino = now.st_ino;
            change->btime_ns = 0;
        }
        retarget_location(&change->location, removed->pinned, &new);
        if (change->kind == CHANGE_RENAMED) retarget_location(&change->to, removed->pinned, &new);
    }
}

static bool roll_back_removal(const struct change *change, int directory) {
    struct stat file;
    const char *name = change->location.name;
    int removed = change->pinned == 0 ? -1 : pin_node(change->pinned);
    bool done = removed >= 0 && fstat(removed, &file) == 0;
    if (done && file.st_nlink > 0 && !S_ISDIR(file.st_mode)) { /* the file still has another hard link */
        done = link_at(change->pinned, removed, directory, name) == 0;
    } else if (done) {
        done = recreate_file(removed, directory, name, &file);
        if (done) retarget_changes(change, &file, directory);
    }
    if (removed >= 0) unpin_node(change->pinned);
    return done;
}

static bool roll_back_rename(const struct change *change, int directory) {
    int to = pin_directory(&change->to);
    struct stat file;
    if (to < 0) return false;
    bool done = fstatat(to, change->to.name, &file, AT_SYMLINK_NOFOLLOW) == 0 && file.st_ino == change->ino &&
                rename_at(to, change->to.name, directory, change->location.name, RENAME_NOREPLACE) == 0;
    unpin_node(change->to.directory);
    return done;
}

static bool roll_back_change(const struct change *change, uint64_t departed_ms) {
    int directory = pin_directory(&change->location);
    if (directory < 0) return false;
    bool done = change->kind == CHANGE_CREATED   ? roll_back_creation(change, directory, departed_ms)
                : change->kind == CHANGE_REMOVED ? roll_back_removal(change, directory)
                                                 : roll_back_rename(change, directory);
    unpin_node(change->location.directory);
    return done;
}

void check_rename_conflicts(uint64_t departed_ms) {
    struct stat file;
    pthread_mutex_lock(&state_lock);
    for (const struct change *at = name_log->records; at < name_log->records + MAX_CHANGES; at++) {
        int to = at->kind == CHANGE_RENAMED && is_in_rollback(at->tree_pid, at->savepoint)
                     ? pin_directory(&at->to)
                     : -1;
        if (to < 0) continue;
        if (fstatat(to, at->to.name, &file, AT_SYMLINK_NOFOLLOW) == 0 && file.st_ino == at->ino &&
            has_foreign_changes(at->tree_pid, &file, departed_ms))
            mark_unrecoverable(at->tree_pid, at->savepoint);
        unpin_node(at->to.directory);
    }
    pthread_mutex_unlock(&state_lock);
}

void roll_back_names(uint64_t departed_ms) {
    pthread_mutex_lock(&state_lock);
    for (uint64_t i = name_log->count; i > 0 && i + MAX_CHANGES > name_log->count; i--) {
        struct change *change = &name_log->records[(i - 1) % MAX_CHANGES];
        if (change->kind == CHANGE_NONE || !is_in_rollback(change->tree_pid, change->savepoint)) continue;
        if (is_unrecoverable(change->tree_pid) || !roll_back_change(change, departed_ms))
            count_skipped_change(change->tree_pid);
        release_change(change);
    }
    pthread_mutex_unlock(&state_lock);
}
