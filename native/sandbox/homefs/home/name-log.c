/*
 * Undo log for file names, in the homefs file server on the home node. At each checkpoint of a remote process
 * tree, the agent sets a savepoint (see savepoints.h). This module records the names that the tree creates,
 * renames and removes afterward, and reverses those changes in a rollback. Removed files are kept open
 * ("pinned"), up to a limit, so that they can be recreated. A log on disk also gets a copy of each such file.
 *
 * The names of ghosts (sandbox/common/ghost-name.h) are not logged. CRIU removes them after a migration's
 * savepoint, so a rollback would leave the tree's deleted files in a temporary directory.
 */
#include "sandbox/homefs/home/name-log.h"

#include "base/files/file-btime.h"
#include "sandbox/common/ghost-name.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/dry-run.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/undo-store.h"
#include "sandbox/homefs/home/watches.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { MAX_CHANGES = 4096, MAX_PINNED = 1024, MAX_PINNED_BYTES = 1 << 28 };
static const char STAGED_NAME[] = "again";

struct location {
    uint32_t directory; /* FUSE node ID, pinned; 0: none */
    char name[NAME_MAX + 1];
};

struct change {
    enum { CHANGE_NONE, CHANGE_CREATED, CHANGE_REMOVED, CHANGE_RENAMED } kind;
    uint32_t tree_pid;
    uint64_t savepoint, ino;
    uint64_t size;        /* of the removed file */
    uint64_t removed_ino; /* as other servers know the removed file; `ino` follows the file's copies */
    uint32_t pinned;      /* node ID of the removed file, which stays open */
    int64_t btime_ns;     /* birth time of the created file; 0: unknown */
    struct location location, to;
    bool is_monitored; /* fanotify reports other processes' changes to the created file */
    bool is_link;      /* the created name belongs to a file that existed before */
};

static struct {
    uint64_t count;
    uint64_t pinned, pinned_bytes; /* number and total size of the removed files that stay open */
    _Atomic int active_changes;    /* see count_name_change() */
    struct change records[MAX_CHANGES];
} *name_log; /* see allocate_log() */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_name_log(void) {
    name_log = allocate_log(sizeof *name_log);
    signal(SIGIO, SIG_IGN); /* sent if a process opens a file during has_writer() */
}

void count_name_change(int difference) {
    name_log->active_changes += difference;
}

/* Pins the node. If the node is gone, clears `id` and gives up the record's rollback. */
static void pin_for(const struct change *change, uint32_t *id) {
    if (*id == 0 || pin_node(*id) >= 0) return;
    *id = 0;
    mark_unrecoverable(change->tree_pid, change->savepoint);
}

/* Makes the records of the file `old` refer to its copy `new`. */
static void replace_inode(uint64_t old, uint64_t new) {
    for (struct change *at = name_log->records; at < name_log->records + MAX_CHANGES; at++) {
        if (at->kind == CHANGE_NONE || at->ino != old) continue;
        at->ino = new;
        at->btime_ns = 0;
    }
}

void recover_name_log(void) {
    uint64_t dev, ino;
    if (name_log->active_changes != 0) mark_all_unrecoverable();
    name_log->active_changes = 0;
    name_log->pinned = name_log->pinned_bytes = 0;
    for (struct change *at = name_log->records; at < name_log->records + MAX_CHANGES; at++) {
        if (at->kind == CHANGE_NONE) continue;
        pin_for(at, &at->location.directory);
        pin_for(at, &at->to.directory);
        pin_for(at, &at->pinned);
        /* A dead server no longer holds the removed file, so another file can get that inode number. */
        identify_node(at->pinned, &dev, &ino);
        if (is_saved_copy(at->pinned) && at->ino != ino) replace_inode(at->ino, ino);
        name_log->pinned += at->pinned != 0;
        name_log->pinned_bytes += at->pinned != 0 ? at->size : 0;
    }
}

static struct location make_location(uint32_t directory, const char *name) {
    struct location location = {.directory = directory};
    snprintf(location.name, sizeof location.name, "%s", name);
    return location;
}

static struct change *from_end(uint64_t distance) {
    return &name_log->records[(name_log->count - distance) % MAX_CHANGES];
}

static uint64_t record_count(void) {
    return name_log->count < MAX_CHANGES ? name_log->count : MAX_CHANGES;
}

static void release_change(struct change *change) {
    change->kind = CHANGE_NONE;
    if (change->location.directory != 0) unpin_node(change->location.directory);
    if (change->to.directory != 0) unpin_node(change->to.directory);
    if (change->pinned == 0) return;
    name_log->pinned--;
    name_log->pinned_bytes -= change->size;
    unpin_node(change->pinned);
}

static void evict_change(struct change *change) {
    if (change->kind == CHANGE_NONE) return;
    mark_unrecoverable(change->tree_pid, change->savepoint);
    release_change(change);
}

/* Evicts the oldest record if the log is full. The record's tree was warned when the log was half full. */
static void add_change(struct change change) {
    const struct change *halfway = &name_log->records[(name_log->count + MAX_CHANGES / 2) % MAX_CHANGES];
    if (halfway->kind != CHANGE_NONE) request_checkpoint(halfway->tree_pid, halfway->savepoint);
    struct change *at = &name_log->records[name_log->count++ % MAX_CHANGES];
    evict_change(at);
    change.savepoint = latest_savepoint();
    pin_for(&change, &change.location.directory);
    pin_for(&change, &change.to.directory);
    save_node(change.location.directory);
    save_node(change.to.directory);
    save_node(change.pinned);
    *at = change;
}

void log_creation(uint32_t tree_pid, uint32_t parent, int directory, const char *name) {
    struct stat file;
    if (!is_undo_logged(tree_pid) || fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return;
    pthread_mutex_lock(&state_lock);
    if (!is_ghost_name(name))
        add_change((struct change){.kind = CHANGE_CREATED,
                                   .tree_pid = tree_pid,
                                   .ino = file.st_ino,
                                   .btime_ns = file_btime_ns(directory, name),
                                   .location = make_location(parent, name),
                                   .is_monitored = is_watched(parent),
                                   .is_link = file.st_nlink > 1});
    pthread_mutex_unlock(&state_lock);
    if (S_ISREG(file.st_mode) && file.st_nlink == 1) log_new_file(tree_pid, &file);
}

static bool is_location(const struct location *location, uint32_t directory, const char *name) {
    return location->directory == directory && strcmp(location->name, name) == 0;
}

/*
 * Reclaims the free slots at the end of the log, so that short-lived files evict no records. A file that is
 * replaced by a newer file leaves its slot just before the end.
 */
static void reclaim_slots(void) {
    while (name_log->count > 0 && from_end(1)->kind == CHANGE_NONE) name_log->count--;
    if (name_log->count < 2 || from_end(2)->kind != CHANGE_NONE) return;
    *from_end(2) = *from_end(1);
    from_end(1)->kind = CHANGE_NONE;
    name_log->count--;
}

/*
 * Cancels the creation record of a name that the tree created and gave up without a savepoint in between,
 * such as the name of a temporary file. Such a name leaves nothing to roll back. Returns true if a record was
 * canceled, and copies the record to `canceled`.
 */
static bool cancel_creation(uint32_t tree_pid, const struct stat *file, uint32_t parent, const char *name,
                            struct change *canceled) {
    for (uint64_t i = 1; i <= record_count() && !S_ISDIR(file->st_mode); i++) {
        struct change *change = from_end(i);
        if (change->kind == CHANGE_NONE) continue;
        if (change->savepoint != latest_savepoint()) return false;
        if (change->ino != file->st_ino) continue;
        if (change->kind == CHANGE_RENAMED) return false;
        if (change->kind != CHANGE_CREATED || !is_location(&change->location, parent, name)) continue;
        if (change->tree_pid != tree_pid) return false;
        *canceled = *change;
        release_change(change);
        reclaim_slots();
        return true;
    }
    return false;
}

/*
 * Evicts the oldest removals until a file of `size` bytes can be pinned. Requests a checkpoint if the tree's
 * removals since its last savepoint use a quarter of the quota, which all trees share.
 */
static void reserve_removal(uint32_t tree_pid, uint64_t size) {
    uint64_t savepoint = last_savepoint_of(tree_pid), files = 1, bytes = size;
    for (uint64_t i = record_count(); i > 0; i--) {
        struct change *change = from_end(i);
        if (change->kind != CHANGE_REMOVED) continue;
        bool is_recent = change->tree_pid == tree_pid && change->savepoint >= savepoint;
        files += is_recent;
        bytes += is_recent ? change->size : 0;
        if (name_log->pinned >= MAX_PINNED || name_log->pinned_bytes + size > MAX_PINNED_BYTES)
            evict_change(change);
    }
    if (files > MAX_PINNED / 4 || bytes > MAX_PINNED_BYTES / 4) request_checkpoint(tree_pid, savepoint);
}

/* Logs a removal. Returns true if the log keeps the file pinned. */
static bool log_removal_locked(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id,
                               const struct stat *file) {
    struct change canceled;
    uint64_t size = (uint64_t)file->st_size;
    if (!is_undo_logged(tree_pid) || cancel_creation(tree_pid, file, parent, name, &canceled)) return false;
    if (file->st_ino == 0 || size > MAX_PINNED_BYTES) {
        mark_unrecoverable(tree_pid, latest_savepoint());
        return false;
    }
    reserve_removal(tree_pid, size);
    name_log->pinned++;
    name_log->pinned_bytes += size;
    add_change((struct change){.kind = CHANGE_REMOVED,
                               .tree_pid = tree_pid,
                               .ino = file->st_ino,
                               .size = size,
                               .removed_ino = file->st_ino,
                               .pinned = id,
                               .location = make_location(parent, name)});
    return true;
}

/* Whether the log retains the file because one of its names was removed and may have to be restored. */
static bool is_pinned(uint32_t id) {
    for (int i = 0; i < MAX_CHANGES && name_log->pinned > 0; i++)
        if (name_log->records[i].kind == CHANGE_REMOVED && name_log->records[i].pinned == id) return true;
    return false;
}

static bool make_copy(int removed, int directory, const char *name, const struct stat *file);

/* Returns the bytes that count against MAX_PINNED_BYTES for a file, which may have grown since. */
static uint64_t charged_bytes_of(uint32_t id) {
    uint64_t bytes = 0;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_CHANGES; i++)
        if (name_log->records[i].kind == CHANGE_REMOVED && name_log->records[i].pinned == id)
            bytes += name_log->records[i].size;
    pthread_mutex_unlock(&state_lock);
    return bytes;
}

/* Copies a removed file to the log's directory, because the file itself disappears with this server. */
static void save_copy(uint32_t id, int removed, const struct stat *file) {
    if (undo_directory() < 0) return;
    if ((uint64_t)file->st_size > charged_bytes_of(id) ||
        !make_copy(removed, undo_directory(), name_of_copy(id), file))
        mark_store_incomplete(latest_savepoint());
}

void log_removal(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id) {
    struct stat file = {0};
    if (latest_savepoint() == 0) return;
    int fd = pin_node(id);
    if (fd >= 0 && fstat(fd, &file) == 0) log_foreign_change(tree_pid, &file);
    pthread_mutex_lock(&state_lock);
    bool is_retained = !is_ghost_name(name) && log_removal_locked(tree_pid, parent, name, id, &file);
    bool is_deleted = !is_retained && file.st_nlink == 0 && !is_pinned(id);
    pthread_mutex_unlock(&state_lock);
    if (fd >= 0 && file.st_nlink == 0 && !is_deleted) save_copy(id, fd, &file);
    if (fd < 0 || is_retained) return;
    if (is_deleted) forget_contents(tree_pid, &file);
    unpin_node(id);
}

void log_rename(uint32_t tree_pid, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name) {
    struct stat file;
    if (latest_savepoint() == 0) return;
    if (fstatat(directory, new_name, &file, AT_SYMLINK_NOFOLLOW) != 0)
        return mark_unrecoverable(tree_pid, latest_savepoint());
    log_foreign_change(tree_pid, &file);
    if (!is_undo_logged(tree_pid)) return;
    struct change change = {.kind = CHANGE_RENAMED,
                            .tree_pid = tree_pid,
                            .ino = file.st_ino,
                            .location = make_location(from, name),
                            .to = make_location(to, new_name)};
    pthread_mutex_lock(&state_lock);
    /* A new file counts as created under its final name, so replacing a file repeatedly fills no log. */
    if (cancel_creation(tree_pid, &file, from, name, &change)) {
        change.location = make_location(to, new_name);
        change.is_monitored = change.is_monitored && is_watched(to);
    }
    add_change(change);
    pthread_mutex_unlock(&state_lock);
}

/* Returns the O_PATH descriptor of a node that a record pins, or a negative number. */
static int descriptor_of(uint32_t id) {
    int fd = pin_node(id);
    if (fd >= 0) unpin_node(id);
    return fd;
}

static bool roll_back_creation(const struct change *change, int directory) {
    struct stat file;
    const char *name = change->location.name;
    if (fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT;
    identify_copy(&file, change->ino);
    return file.st_ino == change->ino &&
           unlinkat(directory, name, S_ISDIR(file.st_mode) ? AT_REMOVEDIR : 0) == 0;
}

/* Returns 0 at the end of the file, like copy_file_range(2), which fails between most file systems. */
static ssize_t copy_some(int from, int to, size_t max_bytes) {
    char block[1 << 16];
    ssize_t count = copy_file_range(from, NULL, to, NULL, max_bytes, 0);
    if (count >= 0) return count;
    count = read(from, block, max_bytes < sizeof block ? max_bytes : sizeof block);
    return count <= 0 || write(to, block, (size_t)count) == count ? count : -1;
}

/* Copies at most `size` bytes, because a process may be extending the removed file. */
static bool copy_back(int removed, int directory, const char *name, size_t size) {
    int from = reopen(removed, O_RDONLY);
    int to = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t count = from >= 0 && to >= 0 ? 1 : -1;
    for (; count > 0; size -= (size_t)count) count = copy_some(from, to, size);
    if (from >= 0) close(from);
    if (to >= 0) close(to);
    if (to >= 0 && count != 0) unlinkat(directory, name, 0);
    return count == 0;
}

/*
 * Copies the ACL `name` from `original` to `copy`. If `original` has no such ACL, removes the inherited ACL.
 */
static bool copy_acl(int original, int copy, const char *name) {
    char acl[XATTR_SIZE_MAX];
    ssize_t size = getxattr(proc_path(original), name, acl, sizeof acl);
    if (size >= 0) return setxattr(proc_path(copy), name, acl, (size_t)size, 0) == 0;
    if (errno != ENODATA && errno != EOPNOTSUPP) return false;
    if (getxattr(proc_path(copy), name, NULL, 0) < 0) return errno == ENODATA || errno == EOPNOTSUPP;
    return removexattr(proc_path(copy), name) == 0;
}

/*
 * Copies the ACLs, and returns the part of `mode` that gives nobody but the owner more access to `copy` than
 * to `original`. With another group, users move between the group class and the other class, so both classes
 * keep only their common permissions.
 */
static mode_t copy_access(int original, int copy, mode_t mode, bool has_same_group) {
    static const char ACCESS_ACL[] = "system.posix_acl_access";
    const mode_t owner_only = mode & ~(mode_t)(S_IRWXG | S_IRWXO), common = mode >> 3 & mode & S_IRWXO;
    if (!has_same_group && getxattr(proc_path(original), ACCESS_ACL, NULL, 0) > 0) return owner_only;
    if (S_ISDIR(mode) && !copy_acl(original, copy, "system.posix_acl_default")) return owner_only;
    if (!copy_acl(original, copy, ACCESS_ACL)) return owner_only;
    return has_same_group ? mode : owner_only | common << 3 | common;
}

/*
 * Gives `copy` the owner, mode, ACLs and timestamps of the file `removed`, whose status is `file`.
 */
static bool copy_attributes(int removed, int copy, const struct stat *file) {
    struct stat found;
    if (fstat(copy, &found) != 0 || (found.st_mode & S_IFMT) != (file->st_mode & S_IFMT)) return false;
    bool owned = fchownat(copy, "", file->st_uid, file->st_gid, AT_EMPTY_PATH) == 0;
    /* The user may be a member of the group of another user's file. */
    bool has_group = owned || fchownat(copy, "", (uid_t)-1, file->st_gid, AT_EMPTY_PATH) == 0;
    utimensat(copy, "", (struct timespec[]){file->st_atim, file->st_mtim}, AT_EMPTY_PATH);
    if (S_ISLNK(file->st_mode)) return true;
    mode_t mode = copy_access(removed, copy, file->st_mode & (S_IFMT | (owned ? 07777 : 0777)), has_group);
    return chmod(proc_path(copy), mode & 07777) == 0;
}

/* Recreates a removed file under a new name, with its contents, owner, mode, ACLs and timestamps. */
static bool make_copy(int removed, int directory, const char *name, const struct stat *file) {
    char target[PATH_MAX] = "";
    bool done = false;
    if (S_ISDIR(file->st_mode)) done = mkdirat(directory, name, 0700) == 0;
    if (S_ISFIFO(file->st_mode) || S_ISSOCK(file->st_mode))
        done = mknodat(directory, name, (file->st_mode & S_IFMT) | 0700, 0) == 0;
    if (S_ISLNK(file->st_mode))
        done =
            readlinkat(removed, "", target, sizeof target - 1) > 0 && symlinkat(target, directory, name) == 0;
    if (S_ISREG(file->st_mode)) done = copy_back(removed, directory, name, (size_t)file->st_size);
    int copy = done ? openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (copy < 0) return false;
    done = copy_attributes(removed, copy, file);
    close(copy);
    return done;
}

/*
 * Recreates a removed file under `name`. A server that runs as root opens the copy by name to change its
 * owner, and must be sure that the name still refers to the copy. The copy is therefore built in a private
 * directory and then renamed into place.
 */
static bool recreate_file(int removed, int directory, const char *name, const struct stat *file) {
    struct stat stage_stat;
    char path[64];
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

static void retarget_location(struct location *location, uint32_t old, uint32_t new) {
    if (location->directory != old || pin_node(new) < 0) return;
    save_node(new);
    location->directory = new;
    unpin_node(old);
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
    uint32_t new = add_node(fd, &now, removed->location.directory, name);
    if (!S_ISDIR(now.st_mode)) report_copy(now.st_ino, removed->removed_ino);
    replace_inode(file->st_ino, now.st_ino);
    for (struct change *change = name_log->records; change < name_log->records + MAX_CHANGES; change++) {
        if (change->kind == CHANGE_NONE) continue;
        retarget_location(&change->location, removed->pinned, new);
        retarget_location(&change->to, removed->pinned, new);
    }
}

/* Whether the removed file still has another hard link, so that the same inode can get the name back. */
static bool has_other_link(const struct change *removal) {
    struct stat file;
    return fstat(descriptor_of(removal->pinned), &file) == 0 && file.st_nlink > 0 && !S_ISDIR(file.st_mode) &&
           !is_saved_copy(removal->pinned);
}

static bool roll_back_removal(const struct change *change, int directory) {
    struct stat file;
    const char *name = change->location.name;
    int removed = descriptor_of(change->pinned);
    if (fstat(removed, &file) != 0) return false;
    if (has_other_link(change))
        return linkat(AT_FDCWD, proc_path(removed), directory, name, AT_SYMLINK_FOLLOW) == 0;
    if (!recreate_file(removed, directory, name, &file)) return false;
    retarget_changes(change, &file, directory);
    return true;
}

static bool roll_back_rename(const struct change *change, int directory) {
    struct stat file;
    int to = descriptor_of(change->to.directory);
    if (fstatat(to, change->to.name, &file, AT_SYMLINK_NOFOLLOW) != 0) return false;
    identify_copy(&file, change->ino);
    if (file.st_ino != change->ino ||
        renameat2(to, change->to.name, directory, change->location.name, RENAME_NOREPLACE) != 0)
        return false;
    rename_node(find_node(&file), change->location.directory, change->location.name);
    return true;
}

static bool roll_back_change(struct rollback *rollback, const struct change *change) {
    const struct location *location = &change->location;
    int directory = descriptor_of(location->directory);
    bool done = change->kind == CHANGE_CREATED   ? roll_back_creation(change, directory)
                : change->kind == CHANGE_REMOVED ? roll_back_removal(change, directory)
                                                 : roll_back_rename(change, directory);
    return done ||
           stop_rollback(rollback, ROLLBACK_OUTCOME__NOT_WRITABLE, location->directory, location->name);
}

static bool needs_rollback(const struct rollback *rollback, const struct change *change) {
    return change->kind != CHANGE_NONE && is_in_rollback(rollback, change->tree_pid, change->savepoint);
}

/*
 * Finds the tree's next change to a name after the record from_end(`distance`). Returns false if there is
 * none. Otherwise sets `ino` to the file that had the name just before that change, or to 0 if the name was
 * free.
 */
static bool find_next_use(const struct rollback *rollback, uint64_t distance, uint32_t directory,
                          const char *name, uint64_t *ino) {
    while (--distance > 0) {
        const struct change *next = from_end(distance);
        if (!needs_rollback(rollback, next)) continue;
        bool is_source = is_location(&next->location, directory, name);
        *ino = is_source && next->kind != CHANGE_CREATED ? next->ino : 0;
        if (is_source || is_location(&next->to, directory, name)) return true;
    }
    return false;
}

/* Whether the rollback removes every entry of the directory `name`, which the tree has created. */
static bool has_only_own_entries(const struct rollback *rollback, uint64_t distance, int parent,
                                 const char *name, const struct stat *file) {
    uint64_t ino;
    struct stat entry;
    uint32_t id = find_node(file);
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *listing = fd < 0 ? NULL : fdopendir(fd);
    if (listing == NULL && fd >= 0) close(fd);
    bool is_own = listing != NULL;
    for (const struct dirent *at; is_own && (at = readdir(listing)) != NULL;)
        is_own = strcmp(at->d_name, ".") == 0 || strcmp(at->d_name, "..") == 0 ||
                 (find_next_use(rollback, distance, id, at->d_name, &ino) && ino == 0) ||
                 (stat_as_forecast(fd, at->d_name, &entry) != 0 && errno == ENOENT);
    if (listing != NULL) closedir(listing);
    return is_own;
}

/*
 * The kernel refuses a read lease while any process has the file open for writing. See fcntl(2). An
 * unreadable file needs a write lease, which the kernel refuses while the file is open at all.
 */
static bool has_writer(int file) {
    int fd = reopen(file, O_RDONLY | O_NONBLOCK);
    bool is_unreadable = fd < 0 && errno == EACCES;
    if (is_unreadable) fd = reopen(file, O_WRONLY | O_NONBLOCK);
    if (fd < 0) return errno == EAGAIN; /* another process has a lease */
    bool is_refused = fcntl(fd, F_SETLEASE, is_unreadable ? F_WRLCK : F_RDLCK) != 0 && errno == EAGAIN;
    close(fd);
    return is_refused;
}

static bool is_deleted_by_rollback(const struct rollback *rollback, uint64_t ino, nlink_t link_count) {
    for (const struct change *at = name_log->records; at < name_log->records + MAX_CHANGES; at++)
        if (at->kind == CHANGE_CREATED && at->ino == ino && needs_rollback(rollback, at) &&
            (!at->is_link || link_count == 1))
            return true;
    return false;
}

/*
 * Whether the rollback would delete a file that another process has open for writing. That process's later
 * writes would be lost without an error. `ino` is the number by which the log knows the file.
 */
static bool would_lose_writes(const struct rollback *rollback, int directory, const char *name,
                              uint64_t ino) {
    struct stat file;
    int fd = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) return false;
    bool is_at_risk = fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && has_writer(fd) &&
                      is_deleted_by_rollback(rollback, ino, file.st_nlink);
    if (is_at_risk) close_stale_handles(rollback->tree_pid, &file);
    is_at_risk = is_at_risk && has_writer(fd);
    close(fd);
    return is_at_risk;
}

/*
 * Whether the name is as the record from_end(`distance`) left it: the name of the file `wanted`, or free if
 * `wanted` is 0. A created name may also be free, because another process may have consumed the file.
 */
static bool is_as_left(const struct rollback *rollback, uint64_t distance, const struct location *location,
                       uint64_t wanted) {
    struct stat file;
    uint64_t ino;
    const struct change *change = from_end(distance);
    const char *name = location->name;
    bool is_created = change->kind == CHANGE_CREATED;
    int directory = descriptor_of(location->directory);
    if (find_next_use(rollback, distance, location->directory, name, &ino))
        return ino == wanted || (is_created && ino == 0);
    if (stat_as_forecast(directory, name, &file) != 0) return errno == ENOENT && (wanted == 0 || is_created);
    bool is_copy = identify_copy(&file, wanted);
    if (file.st_ino != wanted || has_foreign_changes(rollback, &file)) return false;
    if (S_ISREG(file.st_mode) && would_lose_writes(rollback, directory, name, wanted)) return false;
    if (!is_created || file.st_mode == 0) return true;
    if (!is_copy && change->btime_ns != 0 && file_btime_ns(directory, name) != change->btime_ns) return false;
    if (S_ISDIR(file.st_mode)) return has_only_own_entries(rollback, distance, directory, name, &file);
    return change->is_monitored || change->is_link || !S_ISREG(file.st_mode) || file.st_size == 0;
}

static bool check_name(struct rollback *rollback, uint64_t distance, const struct location *location,
                       uint64_t wanted) {
    struct stat status;
    int directory = descriptor_of(location->directory);
    bool is_writable = faccessat(directory, "", W_OK | X_OK, AT_EACCESS | AT_EMPTY_PATH) == 0;
    if (!is_writable || fstat(directory, &status) != 0)
        return stop_rollback(rollback, ROLLBACK_OUTCOME__NOT_WRITABLE, location->directory, "");
    bool is_removed_by_others = status.st_nlink == 0 && !is_pinned(location->directory);
    return ((wanted != 0 || !is_removed_by_others) && is_as_left(rollback, distance, location, wanted)) ||
           stop_rollback(rollback, ROLLBACK_OUTCOME__CONFLICT, location->directory, location->name);
}

bool check_names(struct rollback *rollback) {
    bool ok = true;
    pthread_mutex_lock(&state_lock);
    for (uint64_t i = 1; ok && i <= record_count(); i++) {
        const struct change *change = from_end(i);
        if (!needs_rollback(rollback, change)) continue;
        ok = check_name(rollback, i, &change->location, change->kind == CHANGE_CREATED ? change->ino : 0) &&
             (change->kind != CHANGE_RENAMED || check_name(rollback, i, &change->to, change->ino));
    }
    pthread_mutex_unlock(&state_lock);
    return ok;
}

/*
 * Returns the inode number by which an earlier server will know the file that the rollback of `change` gives
 * its old name. A copy counts as the original, unless the earlier server could not follow: its records refer
 * to the removed directories themselves, and it would restore only one of the copies of a hard-linked file.
 */
static uint64_t forecast_inode(const struct rollback *rollback, const struct change *change) {
    struct stat file, directory;
    const struct change *removal = NULL;
    for (const struct change *at = name_log->records; at < name_log->records + MAX_CHANGES; at++) {
        if (at->kind != CHANGE_REMOVED || at->ino != change->ino || !needs_rollback(rollback, at) ||
            has_other_link(at))
            continue;
        if (removal != NULL) return RECREATED_INODE;
        removal = at;
    }
    if (removal == NULL) return change->ino;
    uint32_t parent = change->location.directory;
    bool can_follow = fstat(descriptor_of(removal->pinned), &file) == 0 && !S_ISDIR(file.st_mode) &&
                      fstat(descriptor_of(parent), &directory) == 0 && directory.st_nlink > 0 &&
                      !is_saved_copy(parent);
    return can_follow ? removal->removed_ino : RECREATED_INODE;
}

/* Forecasts the result of rolling back a record. */
static void forecast_change(const struct rollback *rollback, const struct change *change) {
    struct stat file;
    const struct location *from = &change->location, *to = &change->to;
    if (change->kind == CHANGE_CREATED) return forecast_name(from->directory, from->name, 0);
    bool is_found = change->kind == CHANGE_REMOVED
                        ? fstat(descriptor_of(change->pinned), &file) == 0
                        : fstatat(descriptor_of(to->directory), to->name, &file, AT_SYMLINK_NOFOLLOW) == 0;
    if (is_found && file.st_ino == change->ino) forecast_unchanged(&file);
    if (change->kind == CHANGE_RENAMED) forecast_name(to->directory, to->name, 0);
    forecast_name(from->directory, from->name, forecast_inode(rollback, change));
}

bool roll_back_names(struct rollback *rollback) {
    bool ok = true;
    pthread_mutex_lock(&state_lock);
    for (uint64_t i = 1; ok && i <= record_count(); i++) {
        if (!needs_rollback(rollback, from_end(i))) continue;
        if (rollback->is_dry_run) forecast_change(rollback, from_end(i));
        else if ((ok = roll_back_change(rollback, from_end(i)))) release_change(from_end(i));
    }
    pthread_mutex_unlock(&state_lock);
    return ok;
}
