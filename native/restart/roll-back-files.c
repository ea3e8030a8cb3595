/*
 * File rollback for krg-restart. A program that restarts from a checkpoint repeats the reads and writes that
 * followed the checkpoint, so the files that it overwrote must get their old contents back. No file is rolled
 * back unless all files pass the safety checks. Other programs may also have written to the files, so the
 * current contents are first saved in a backup next to each file.
 */
#include "restart/restart.h"

#include "lib/errors.h"
#include "lib/truncate-file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>

enum { MAX_BACKUP_BYTES = 1 << 30, BLOCK_BYTES = 1 << 16 };

struct file {
    const char *path;
    char *backup_path; /* backup of the current contents; NULL: no backup */
    mode_t mode;
    int checkpoint_fd, current_fd; /* the checkpoint's copy and the file itself; -1 if absent */
    struct stat current_stat;      /* of `current_fd` */
    bool differs;
};

static struct file files[MAX_ROLLBACK_FILES];
static int count;

void open_checkpoint_copies(const char *directory, const char *const *texts, int text_count) {
    for (count = 0; count < text_count; count++) {
        char copy[PATH_MAX];
        struct file *file = &files[count];
        int number, used = 0;
        if (sscanf(texts[count], "%d:%u:%n", &number, &file->mode, &used) != 2 || used == 0)
            die(EXIT_USAGE, "rollback=%s: expected COPY:MODE:FILE", texts[count]);
        file->path = texts[count] + used;
        snprintf(copy, sizeof copy, "%s/open-%d", directory, number);
        file->checkpoint_fd = number < 0 ? -1 : open(copy, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
        if (number >= 0 && file->checkpoint_fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", copy);
    }
}

static bool have_same_content(int a, int b) {
    static char a_block[BLOCK_BYTES], b_block[BLOCK_BYTES];
    if (a < 0 || b < 0) return a == b;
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
static bool inspect_file(struct file *file, int64_t since_ms) {
    const struct stat *current_stat = &file->current_stat;
    file->current_fd = open_expected_file(file->path, O_RDWR, 0, &file->current_stat);
    if (file->current_fd < 0 && errno != ENOENT) return fail("cannot open %s: %m", file->path);
    if (file->current_fd >= 0 && !lock_whole_file(file->current_fd, F_WRLCK))
        return fail("%s is locked by another process", file->path);
    file->differs = !have_same_content(file->checkpoint_fd, file->current_fd);
    if (!file->differs || file->current_fd < 0) return true;
    /*
     * Refuse a file that other users can write, because those users would lose their writes. A user who had
     * replaced the file with their own could also read the checkpoint's copy.
     */
    if (current_stat->st_uid != geteuid() || (current_stat->st_mode & (S_IWGRP | S_IWOTH)) != 0)
        return fail("%s is writable by other users", file->path);
    if (is_changed_after(current_stat, since_ms))
        return fail("%s was modified by another process", file->path);
    return true;
}

static bool begins_with(const char *text, const char *beginning) {
    return strncmp(text, beginning, strlen(beginning)) == 0;
}

/*
 * Returns whether the file or a related file differs from the checkpoint. A database and its journal, whose
 * name starts with the database's name, are usable only together, so both are backed up.
 */
static bool needs_backup(const struct file *file) {
    for (const struct file *other = files; file->current_fd >= 0 && other < files + count; other++)
        if (other->differs && (begins_with(file->path, other->path) || begins_with(other->path, file->path)))
            return true;
    return false;
}

static const char *base_name(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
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

/* Copies `from` over `to` in place, because the restored program already has the file open. */
static bool overwrite_file(int to, int from) {
    off_t size = 0;
    ssize_t sent;
    while ((sent = sendfile(to, from, &size, MAX_BACKUP_BYTES)) > 0 && size <= MAX_BACKUP_BYTES) continue;
    if (sent > 0) errno = EFBIG;
    return sent == 0 && ftruncate(to, size) == 0 && fsync(to) == 0;
}

/*
 * Copies the file to .krg-SECONDS-PID-NAME in the same directory. The addition is a prefix so that SQLite
 * finds the journal's backup by appending to the name of the database's backup.
 */
static bool back_up_file(struct file *file, int64_t since_ms) {
    struct stat created;
    char *path;
    const char *name = base_name(file->path);
    if (file->current_stat.st_size > MAX_BACKUP_BYTES) return fail("%s is too large to back up", file->path);
    if (asprintf(&path, "%.*s.krg-%lld-%d-%s", (int)(name - file->path), file->path,
                 (long long)(since_ms / 1000), getpid(), name) < 0)
        return fail("out of memory");
    int copy = open_expected_file(path, O_WRONLY | O_CREAT | O_EXCL, 0600, &created);
    if (copy >= 0) file->backup_path = path;
    if (copy < 0 || !overwrite_file(copy, file->current_fd) || !sync_directory_of(path))
        return fail("cannot back up %s: %m", file->path);
    close(copy);
    return true;
}

static bool roll_back_file(struct file *file) {
    struct stat created;
    /*
     * Remove a file that did not exist at the checkpoint. A newer journal would otherwise be replayed into
     * the older database.
     */
    if (file->checkpoint_fd < 0) return unlink(file->path) == 0 && sync_directory_of(file->path);
    if (file->current_fd < 0)
        file->current_fd =
            open_expected_file(file->path, O_WRONLY | O_CREAT | O_EXCL, file->mode & 0777, &created);
    return file->current_fd >= 0 && overwrite_file(file->current_fd, file->checkpoint_fd);
}

/* Allocates the disk space in advance, because a full disk would leave the file half restored. */
static bool reserve_space(const struct file *file) {
    struct stat checkpoint_stat;
    if (!file->differs || file->checkpoint_fd < 0 || file->current_fd < 0) return true;
    if (!is_unchanged_since_stat(file->current_fd, &file->current_stat))
        return fail("%s was modified by another process", file->path);
    if (fstat(file->checkpoint_fd, &checkpoint_stat) == 0 &&
        (checkpoint_stat.st_size == 0 ||
         fallocate(file->current_fd, FALLOC_FL_KEEP_SIZE, 0, checkpoint_stat.st_size) == 0 ||
         errno == EOPNOTSUPP))
        return true;
    return fail("cannot reserve space to roll back %s: %m", file->path);
}

static bool prepare_rollback(int64_t since_ms) {
    for (struct file *file = files; file < files + count; file++)
        if (!inspect_file(file, since_ms)) return false;
    for (struct file *file = files; file < files + count; file++)
        if (needs_backup(file) && !back_up_file(file, since_ms)) return false;
    for (struct file *file = files; file < files + count; file++)
        if (!reserve_space(file)) return false;
    return true;
}

void roll_back_overwritten_files(int64_t since_ms) {
    clear_failure();
    if (!prepare_rollback(since_ms)) {
        for (struct file *file = files; file < files + count; file++)
            if (file->backup_path != NULL) unlink(file->backup_path);
        warn("overwritten files were not rolled back: %s", failure());
        return;
    }
    for (struct file *file = files; file < files + count; file++) {
        if (!file->differs) continue;
        if (!roll_back_file(file))
            warn("cannot roll back %s, which may now be corrupt: %m; backup: %s", file->path,
                 file->backup_path == NULL ? "none" : base_name(file->backup_path));
        else if (file->backup_path != NULL)
            warn("%s was %s; its previous content is in %s", file->path,
                 file->checkpoint_fd < 0 ? "removed" : "rolled back", base_name(file->backup_path));
    }
}
