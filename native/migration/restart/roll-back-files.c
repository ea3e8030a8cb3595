/*
 * File rollback for krg-restart. A program that restarts from a checkpoint repeats the reads and writes that
 * followed the checkpoint, so the files that it changed must get their old contents back. No file is rolled
 * back unless all files pass the safety checks. Other programs may also have written to the files, so the
 * current contents are first saved in a backup next to each file.
 */
#include "migration/restart/restart.h"

#include "base/files/file-btime.h"
#include "base/system/errors.h"
#include "migration/common/truncate-file.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <time.h>
#include <unistd.h>

enum { MAX_BACKUP_BYTES = 1 << 30, BLOCK_BYTES = 1 << 16, MAX_FILES = 4 * MAX_ROLLBACK_FILES };

struct file {
    const char *path;
    char *backup_path;             /* backup of the current contents; NULL: no backup */
    long long since_ms;            /* a later change is another process's */
    int checkpoint_fd, current_fd; /* the checkpoint's copy (-1: none) and the file itself */
    struct stat current_stat;      /* of `current_fd` */
    bool differs;
};

static struct file files[MAX_FILES];
static int count;

void open_checkpoint_copies(const RestartPlan *plan) {
    for (count = 0; count < (int)plan->n_rollbacks; count++) {
        char copy[PATH_MAX];
        struct file *file = &files[count];
        file->path = plan->rollbacks[count]->path;
        file->since_ms = plan->rollbacks[count]->since_ms;
        snprintf(copy, sizeof copy, "%s/open-%d", plan->copies, count);
        file->checkpoint_fd = open(copy, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
        if (file->checkpoint_fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", copy);
    }
}

static bool have_same_content(int a, int b) {
    static char a_block[BLOCK_BYTES], b_block[BLOCK_BYTES];
    if (a < 0) return false;
    for (off_t at = 0;; at += BLOCK_BYTES) {
        ssize_t size = pread(a, a_block, BLOCK_BYTES, at);
        if (size < 0 || pread(b, b_block, BLOCK_BYTES, at) != size) return false;
        if (memcmp(a_block, b_block, (size_t)size) != 0) return false;
        if (size < BLOCK_BYTES) return true;
    }
}

/* Compares ctime, because a file that was replaced with mv or cp -p has an old mtime. */
static bool is_changed_after(const struct stat *current_stat, int64_t since_ms) {
    return current_stat->st_ctim.tv_sec * 1000LL + current_stat->st_ctim.tv_nsec / 1000000 > since_ms;
}

/*
 * Opens and locks the file, and checks that a rollback is safe. The lock is held until this process exits,
 * because a transaction committed in the meantime would be in neither the file nor the backup.
 */
static bool inspect_file(struct file *file) {
    const struct stat *current_stat = &file->current_stat;
    file->current_fd = open_expected_file(file->path, O_RDWR, 0, &file->current_stat);
    if (file->current_fd < 0) return fail("cannot open %s: %m", file->path);
    if (!lock_whole_file(file->current_fd, F_WRLCK))
        return fail("%s is locked by another process", file->path);
    file->differs = !have_same_content(file->checkpoint_fd, file->current_fd);
    if (!file->differs) return true;
    /*
     * Refuse a file that other users can write, because those users would lose their writes. A user who had
     * replaced the file with their own could also read the checkpoint's copy.
     */
    if (current_stat->st_uid != geteuid() || (current_stat->st_mode & (S_IWGRP | S_IWOTH)) != 0)
        return fail("%s is writable by other users", file->path);
    if (is_changed_after(current_stat, file->since_ms))
        return fail("%s may hold the work of another process", file->path);
    return true;
}

static const char *base_name(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

static int64_t to_ns(struct timespec time) {
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

static bool is_listed(const char *path) {
    for (const struct file *file = files; file < files + count; file++)
        if (strcmp(file->path, path) == 0) return true;
    return false;
}

/* See add_companions(). `copied_ns` is the time of the checkpoint's copy of `file`. */
static bool add_companion(const struct file *file, const char *suffix, int64_t copied_ns) {
    struct stat found;
    char *path;
    if (asprintf(&path, "%s%s", file->path, suffix) < 0) return fail("out of memory");
    if (is_listed(path) || lstat(path, &found) != 0 || !S_ISREG(found.st_mode) || found.st_size == 0 ||
        to_ns(found.st_ctim) < copied_ns)
        return true;
    if (file_btime_ns(AT_FDCWD, path) < copied_ns || count == MAX_FILES)
        return fail("%s has changed since the checkpoint and may belong to %s", path, base_name(file->path));
    files[count] = (struct file){.path = path, .since_ms = file->since_ms, .checkpoint_fd = -1};
    return inspect_file(&files[count++]);
}

/*
 * A program may keep a journal of the file NAME in a companion file NAME-WORD, and would apply a newer
 * journal to the restored contents. A companion that was created after the checkpoint is therefore replaced
 * by its backup. An older companion that has changed prevents the rollback.
 */
static bool add_companions(const struct file *file) {
    char parent_dir[PATH_MAX];
    struct stat copy;
    const char *name = base_name(file->path);
    size_t length = strlen(name);
    snprintf(parent_dir, sizeof parent_dir, "%.*s", (int)(name - file->path), file->path);
    DIR *directory = fstat(file->checkpoint_fd, &copy) == 0 ? opendir(parent_dir) : NULL;
    if (directory == NULL) return fail("cannot list %s: %m", parent_dir);
    bool ok = true;
    for (const struct dirent *at; ok && (at = readdir(directory)) != NULL;)
        if (strncmp(at->d_name, name, length) == 0 && at->d_name[length] == '-' &&
            isalpha((unsigned char)at->d_name[length + 1]))
            ok = add_companion(file, at->d_name + length, to_ns(copy.st_mtim));
    closedir(directory);
    return ok;
}

static bool sync_directory_of(const char *path) {
    char parent_dir[PATH_MAX];
    snprintf(parent_dir, sizeof parent_dir, "%.*s", (int)(base_name(path) - path), path);
    int directory = open(parent_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) return errno == EACCES; /* a directory can be writable but not readable */
    bool is_synced = fsync(directory) == 0 || errno == EINVAL;
    close(directory);
    return is_synced;
}

/*
 * Copies the bytes of `from` that follow the offset `start` over `to`. Works in place, because the restored
 * program already has the file open.
 */
static bool overwrite_file(int to, int from, off_t start) {
    off_t end = start;
    ssize_t sent;
    while ((sent = sendfile(to, from, &end, MAX_BACKUP_BYTES)) > 0 && end - start <= MAX_BACKUP_BYTES)
        continue;
    if (sent > 0) errno = EFBIG;
    return sent == 0 && ftruncate(to, end - start) == 0 && fsync(to) == 0;
}

/*
 * Copies the file, from the offset `start`, to .krg-SECONDS-PID-NAME in the same directory. The addition is a
 * prefix so that the backups of a file and its companions are companions too.
 */
static bool back_up_file(struct file *file, off_t start) {
    struct stat created;
    char *path;
    const char *name = base_name(file->path);
    if (file->current_stat.st_size - start > MAX_BACKUP_BYTES)
        return fail("%s is too large to back up", file->path);
    if (asprintf(&path, "%.*s.krg-%lld-%d-%s", (int)(name - file->path), file->path, file->since_ms / 1000,
                 getpid(), name) < 0)
        return fail("out of memory");
    int copy = open_expected_file(path, O_WRONLY | O_CREAT | O_EXCL, 0600, &created);
    if (copy >= 0) file->backup_path = path;
    bool is_done = (copy >= 0 && overwrite_file(copy, file->current_fd, start) && sync_directory_of(path)) ||
                   fail("cannot back up %s: %m", file->path);
    if (copy >= 0) close(copy);
    return is_done;
}

/*
 * Backs up the bytes beyond `size` before a truncation, because another process may have appended some of the
 * bytes. A failure causes only a warning. Otherwise a large log or a read-only directory would prevent every
 * restart.
 */
static void back_up_tail(const char *path, off_t size) {
    struct file file = {.path = path, .since_ms = 1000LL * time(NULL)};
    if (lstat(path, &file.current_stat) != 0 || file.current_stat.st_size <= size) return;
    file.current_fd = open_expected_file(path, O_RDONLY, 0, &file.current_stat);
    bool is_done = file.current_fd < 0 ? fail("cannot read the file: %m") : back_up_file(&file, size);
    if (is_done) warn("the data appended to %s is in %s", path, base_name(file.backup_path));
    else warn("the data appended to %s gets no backup: %s", path, failure());
    if (!is_done && file.backup_path != NULL) unlink(file.backup_path);
    if (file.current_fd >= 0) close(file.current_fd);
    free(file.backup_path);
    clear_failure();
}

/*
 * Removes the file that inspect_file() has opened. Fails with ESTALE if the path leads to another file now,
 * because another user may have replaced one of the directories.
 */
static bool remove_file(const struct file *file) {
    char parent_dir[PATH_MAX];
    struct stat found;
    const char *name = base_name(file->path);
    snprintf(parent_dir, sizeof parent_dir, "%.*s", (int)(name - file->path), file->path);
    const int directory = open(parent_dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) return false;
    const bool is_same = fstatat(directory, name, &found, AT_SYMLINK_NOFOLLOW) == 0 &&
                         found.st_dev == file->current_stat.st_dev &&
                         found.st_ino == file->current_stat.st_ino;
    if (!is_same) errno = ESTALE;
    const bool is_removed = is_same && unlinkat(directory, name, 0) == 0;
    close(directory);
    return is_removed;
}

static bool roll_back_file(const struct file *file) {
    if (file->checkpoint_fd < 0) return remove_file(file) && sync_directory_of(file->path);
    return overwrite_file(file->current_fd, file->checkpoint_fd, 0);
}

/* Allocates the disk space in advance, because a full disk would leave the file half restored. */
static bool reserve_space(const struct file *file) {
    struct stat checkpoint_stat;
    if (!file->differs || file->checkpoint_fd < 0) return true;
    if (!is_unchanged_since_stat(file->current_fd, &file->current_stat))
        return fail("%s was modified by another process", file->path);
    if (fstat(file->checkpoint_fd, &checkpoint_stat) == 0 &&
        (checkpoint_stat.st_size == 0 ||
         fallocate(file->current_fd, FALLOC_FL_KEEP_SIZE, 0, checkpoint_stat.st_size) == 0 ||
         errno == EOPNOTSUPP))
        return true;
    return fail("cannot reserve space to roll back %s: %m", file->path);
}

static bool truncate_files(const RestartPlan *plan, bool is_dry_run) {
    for (size_t i = 0; i < plan->n_truncations; i++) {
        const FileTruncation *file = plan->truncations[i];
        if (!is_dry_run) back_up_tail(file->path, file->size_bytes);
        const char *reason =
            truncate_if_unchanged(file->path, file->inode, file->size_bytes, file->since_ms, is_dry_run);
        if (reason != NULL) return fail("%s: %s", file->path, reason);
    }
    return true;
}

static bool prepare_rollback(void) {
    const struct file *end = files + count;
    for (struct file *file = files; file < end; file++)
        if (!inspect_file(file) || (file->differs && !add_companions(file))) return false;
    for (struct file *file = files; file < files + count; file++)
        if (file->differs && !back_up_file(file, 0)) return false;
    for (struct file *file = files; file < files + count; file++)
        if (!reserve_space(file)) return false;
    return true;
}

/* Companions come first, so that an interruption never leaves a newer journal next to the older contents. */
static bool restore_contents(void) {
    for (int i = count - 1; i >= 0; i--) {
        const struct file *file = &files[i];
        if (!file->differs) continue;
        if (!roll_back_file(file))
            return fail("cannot write %s: %m; its previous content is in %s", file->path,
                        base_name(file->backup_path));
        warn("%s was %s; its previous content is in %s", file->path,
             file->checkpoint_fd < 0 ? "removed" : "rolled back", base_name(file->backup_path));
    }
    return true;
}

bool roll_back_files(const RestartPlan *plan) {
    clear_failure();
    bool is_prepared = truncate_files(plan, true) && prepare_rollback();
    for (struct file *file = files; !is_prepared && file < files + count; file++)
        if (file->backup_path != NULL) unlink(file->backup_path);
    return is_prepared && restore_contents() && truncate_files(plan, false);
}
