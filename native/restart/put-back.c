/* What a program has written over after it was saved it reads and writes again: its files get the contents
 * that they had, all or none. Others may have written there as well, so what is found is kept beside. */
#include "restart/restart.h"

#include "lib/cut-file.h"
#include "lib/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <unistd.h>

enum { MOST_BESIDE_BYTES = 1 << 30, BLOCK_BYTES = 1 << 16 };

struct file {
    const char *path;
    char *beside; /* where what was found is kept; NULL: nowhere */
    mode_t mode;
    int then, now;     /* its copy, and itself; -1: it was not there, or is not */
    struct stat found; /* of itself */
    bool differs;
};

static struct file files[MOST_PUT_BACK];
static int count;

void open_saved_files(const char *directory, const char *const *texts, int text_count) {
    for (count = 0; count < text_count; count++) {
        char copy[PATH_MAX];
        struct file *file = &files[count];
        int number, used = 0;
        if (sscanf(texts[count], "%d:%u:%n", &number, &file->mode, &used) != 2 || used == 0)
            die(EXIT_USAGE, "back=%s is not COPY:MODE:FILE", texts[count]);
        file->path = texts[count] + used;
        snprintf(copy, sizeof copy, "%s/open-%d", directory, number);
        file->then = number < 0 ? -1 : open(copy, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
        if (number >= 0 && file->then < 0) die(EXIT_REFUSED, "cannot open %s: %m", copy);
    }
}

static bool are_same(int one, int other) {
    static char ones[BLOCK_BYTES], others[BLOCK_BYTES];
    if (one < 0 || other < 0) return one == other;
    for (off_t at = 0;; at += BLOCK_BYTES) {
        ssize_t size = pread(one, ones, BLOCK_BYTES, at);
        if (size < 0 || pread(other, others, BLOCK_BYTES, at) != size) return false;
        if (memcmp(ones, others, (size_t)size) != 0) return false;
        if (size < BLOCK_BYTES) return true;
    }
}

/* By ctime: one that was put in its place by mv or cp -p has an old mtime. */
static bool is_touched_after(const struct stat *found, int64_t since_ms) {
    return found->st_ctim.tv_sec * 1000LL + found->st_ctim.tv_nsec / 1000000 > since_ms;
}

/* It stays locked until this process ends: what is committed to it meanwhile would be in neither file. */
static bool look_at(struct file *file, int64_t since_ms) {
    const struct stat *found = &file->found;
    file->now = open_meant(file->path, O_RDWR, 0, &file->found);
    if (file->now < 0 && errno != ENOENT) return fail("%s cannot be opened: %m", file->path);
    if (file->now >= 0 && !lock_whole(file->now, F_WRLCK)) return fail("others use %s", file->path);
    file->differs = !are_same(file->then, file->now);
    if (!file->differs || file->now < 0) return true;
    /* What other users have written they would lose, and one who has taken its name would read the copy. */
    if (found->st_uid != geteuid() || (found->st_mode & (S_IWGRP | S_IWOTH)) != 0)
        return fail("other users may write to %s", file->path);
    if (is_touched_after(found, since_ms)) return fail("others have changed %s since", file->path);
    return true;
}

static bool begins_with(const char *text, const char *beginning) {
    return strncmp(text, beginning, strlen(beginning)) == 0;
}

/* A database and its journal, whose name begins with the database's, are of use together only. */
static bool is_to_keep(const struct file *file) {
    for (const struct file *other = files; file->now >= 0 && other < files + count; other++)
        if (other->differs && (begins_with(file->path, other->path) || begins_with(other->path, file->path)))
            return true;
    return false;
}

static const char *name_of(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

static bool sync_directory_of(const char *path) {
    char above[PATH_MAX];
    snprintf(above, sizeof above, "%.*s", (int)(name_of(path) - path), path);
    int directory = open(above, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) return errno == EACCES; /* one may write where one may not list */
    bool is_synced = fsync(directory) == 0 || errno == EINVAL;
    close(directory);
    return is_synced;
}

/* In place, for the program has it open already. */
static bool write_over(int to, int from) {
    off_t size = 0;
    ssize_t sent;
    while ((sent = sendfile(to, from, &size, MOST_BESIDE_BYTES)) > 0 && size <= MOST_BESIDE_BYTES) continue;
    if (sent > 0) errno = EFBIG;
    return sent == 0 && ftruncate(to, size) == 0 && fsync(to) == 0;
}

/* What is added stands in front of the name, so that SQLite finds the journal of the copy. */
static bool keep_beside(struct file *file, int64_t since_ms) {
    struct stat made;
    char *path;
    const char *name = name_of(file->path);
    if (file->found.st_size > MOST_BESIDE_BYTES)
        return fail("%s has grown too large to be kept beside", file->path);
    if (asprintf(&path, "%.*s.krg-%lld-%d-%s", (int)(name - file->path), file->path,
                 (long long)(since_ms / 1000), getpid(), name) < 0)
        return fail("there is no memory");
    int copy = open_meant(path, O_WRONLY | O_CREAT | O_EXCL, 0600, &made);
    if (copy >= 0) file->beside = path;
    if (copy < 0 || !write_over(copy, file->now) || !sync_directory_of(path))
        return fail("%s cannot be kept beside: %m", file->path);
    close(copy);
    return true;
}

static bool put_back(struct file *file) {
    struct stat made;
    /* A later journal would be played into the earlier database. */
    if (file->then < 0) return unlink(file->path) == 0 && sync_directory_of(file->path);
    if (file->now < 0)
        file->now = open_meant(file->path, O_WRONLY | O_CREAT | O_EXCL, file->mode & 0777, &made);
    return file->now >= 0 && write_over(file->now, file->then);
}

/* A disk that gets full in the middle would leave half of it. */
static bool make_room(const struct file *file) {
    struct stat then;
    if (!file->differs || file->then < 0 || file->now < 0) return true;
    if (!is_as_found(file->now, &file->found)) return fail("others have changed %s since", file->path);
    if (fstat(file->then, &then) == 0 &&
        (then.st_size == 0 || fallocate(file->now, FALLOC_FL_KEEP_SIZE, 0, then.st_size) == 0 ||
         errno == EOPNOTSUPP))
        return true;
    return fail("there is no room for %s as it was: %m", file->path);
}

static bool prepare(int64_t since_ms) {
    for (struct file *file = files; file < files + count; file++)
        if (!look_at(file, since_ms)) return false;
    for (struct file *file = files; file < files + count; file++)
        if (is_to_keep(file) && !keep_beside(file, since_ms)) return false;
    for (struct file *file = files; file < files + count; file++)
        if (!make_room(file)) return false;
    return true;
}

void put_files_back(int64_t since_ms) {
    forget_failure();
    if (!prepare(since_ms)) {
        for (struct file *file = files; file < files + count; file++)
            if (file->beside != NULL) unlink(file->beside);
        warn("what it has written over is left as it is: %s", failure());
        return;
    }
    for (struct file *file = files; file < files + count; file++) {
        if (!file->differs) continue;
        if (!put_back(file))
            warn("%s could not be put back, and may be damaged: %m; what was there is in %s", file->path,
                 file->beside == NULL ? "no file" : name_of(file->beside));
        else if (file->beside != NULL)
            warn("%s is %s, what was there is kept as %s", file->path,
                 file->then < 0 ? "taken away" : "put back", name_of(file->beside));
    }
}
