/*
 * The `restore-temporary` command of krg-user-files, which recreates missing temporary files before a job
 * restarts from a checkpoint. The job may have deleted the files after the checkpoint, or a reboot may have
 * cleared them. The archive (temp-archive.c) also holds temporary files of the user's other programs. A file
 * is restored only if the job's CRIU images contain the file's path, or the stem of a numbered path ("part-"
 * for "part-7"). The other files may be lock files of exited programs, or files deleted on purpose.
 */
#include "lib/errors.h"
#include "user-files/temp-files.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { NICE_LEVEL = 10 };

/*
 * Marks a file that was restored on a guess, because the job knew only the stem of the file's numbered series
 * (see image-search.c). If a job that knows the exact path restarts later, that job's archived copy replaces
 * the marked file.
 */
static const char GUESSED_XATTR[] = "user.krg.guessed";

/* The unread part of the archive, or of one entry's contents. */
struct span {
    const char *at, *end;
};

struct file {
    struct entry entry;
    char *name;
    struct span contents;
};

static const char *top_level_path; /* the top-level entry being restored, for error messages */

static bool next_file(struct span *span, struct file *file) {
    size_t left = (size_t)(span->end - span->at);
    if (left < sizeof file->entry) return false;
    memcpy(&file->entry, span->at, sizeof file->entry);
    left -= sizeof file->entry;
    size_t name_bytes = file->entry.name_bytes;
    const char *name = span->at + sizeof file->entry;
    if (name_bytes >= PATH_MAX || name_bytes > left || file->entry.bytes > left - name_bytes ||
        memchr(name, '\0', name_bytes) != NULL ||
        (file->name = strndup(name, name_bytes)) == NULL) /* never freed; this process is short-lived */
        die(EXIT_REFUSED, "the archive of temporary files is corrupt");
    file->contents = (struct span){name + name_bytes, name + name_bytes + file->entry.bytes};
    span->at = file->contents.end;
    return true;
}

/* Maps the archive into memory. Returns an empty span on failure. */
static struct span map_archive(int archive) {
    struct stat file;
    if (fstat(archive, &file) != 0 || file.st_size == 0) return (struct span){0};
    const char *at = mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, archive, 0);
    return at == MAP_FAILED ? (struct span){0} : (struct span){at, at + file.st_size};
}

bool extract_temp_file(int archive, const char *path, int to) {
    struct file file;
    for (struct span span = map_archive(archive); next_file(&span, &file);) {
        size_t length = file.entry.name_bytes;
        if (strncmp(path, file.name, length) != 0) continue;
        if (S_ISREG(file.entry.mode) && path[length] == '\0')
            return write(to, file.contents.at, file.entry.bytes) == (ssize_t)file.entry.bytes;
        if (!S_ISDIR(file.entry.mode) || path[length] != '/' || file.entry.bytes == 0) continue;
        span = file.contents;
        path += length + 1;
    }
    return false;
}

static _Noreturn void die_cannot_create(void) {
    die(EXIT_REFUSED, "cannot recreate temporary file %s: %m", top_level_path);
}

/*
 * After a reboot, any user can take a name in /tmp, and could then read the data that the job writes there.
 * A taken name therefore fails the restore.
 */
static _Noreturn void die_name_taken(void) {
    die(EXIT_REFUSED, "temporary file %s now belongs to another user", top_level_path);
}

/* Opens the parent directory of `path`, and creates any missing directories along the way. */
static int open_parent(const char *path) {
    char parent_path[PATH_MAX], *rest = parent_path;
    struct stat parent, found;
    snprintf(parent_path, sizeof parent_path, "%.*s", (int)(strrchr(path, '/') - path), path);
    int directory = open("/", O_PATH | O_CLOEXEC);
    for (const char *name; (name = strsep(&rest, "/")) != NULL;) {
        if (name[0] == '\0') continue;
        mkdirat(directory, name, 0700);
        if (fstat(directory, &parent) != 0 || fstatat(directory, name, &found, AT_SYMLINK_NOFOLLOW) != 0)
            die_cannot_create();
        if ((parent.st_mode & S_IWOTH) != 0 && found.st_uid != 0 && found.st_uid != geteuid())
            die_name_taken();
        /* Root may have made /tmp a link. An untrusted node may have planted a link of the user's. */
        int next =
            openat(directory, name, O_PATH | O_DIRECTORY | O_CLOEXEC | (found.st_uid == 0 ? 0 : O_NOFOLLOW));
        if (next < 0) die_cannot_create();
        close(directory);
        directory = next;
    }
    return directory;
}

/*
 * Writes under a temporary name and links the file into place when complete. Otherwise the next attempt would
 * mistake a partial file for the job's file.
 */
static bool create_regular_file(int directory, const char *name, const struct file *file) {
    char temp_name[40];
    unsigned long long random_suffix;
    if (getrandom(&random_suffix, sizeof random_suffix, 0) < 0) return false;
    snprintf(temp_name, sizeof temp_name, ".krg-unfinished-%llx", random_suffix);
    int fd = openat(directory, temp_name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) return false;
    errno = ENOSPC; /* reported for a short write */
    bool done = write(fd, file->contents.at, file->entry.bytes) == (ssize_t)file->entry.bytes &&
                fchmod(fd, file->entry.mode & 0777) == 0 &&
                futimens(fd, (struct timespec[]){file->entry.modified, file->entry.modified}) == 0 &&
                linkat(directory, temp_name, directory, name, 0) == 0;
    int error = errno;
    close(fd);
    unlinkat(directory, temp_name, 0);
    errno = error;
    return done;
}

static bool create_entry(int directory, const char *name, const struct file *file) {
    if (S_ISDIR(file->entry.mode)) return mkdirat(directory, name, 0700) == 0;
    if (S_ISREG(file->entry.mode)) return create_regular_file(directory, name, file);
    if (S_ISFIFO(file->entry.mode)) return mkfifoat(directory, name, file->entry.mode & 0777) == 0;
    if (S_ISLNK(file->entry.mode))
        return symlinkat(strndup(file->contents.at, file->entry.bytes), directory, name) == 0;
    die(EXIT_REFUSED,
        "temporary file %s is missing and has no backup: create a file with that name so that the job can restart",
        top_level_path);
}

/*
 * For a SQLite -journal, -wal or -shm file, returns the length of the database's name. Otherwise returns 0.
 */
static int database_name_length(const char *name) {
    const char *dash = strrchr(name, '-');
    bool is_sidecar =
        dash != NULL && (!strcmp(dash, "-journal") || !strcmp(dash, "-wal") || !strcmp(dash, "-shm"));
    return is_sidecar ? (int)(dash - name) : 0;
}

/*
 * Whether the user already has a file of this name, or the file is a SQLite sidecar whose database still
 * exists. SQLite would apply an old journal to a database that has changed since.
 */
static bool exists_or_obsolete(int directory, const char *name) {
    char database[PATH_MAX];
    struct stat found;
    if (fstatat(directory, name, &found, AT_SYMLINK_NOFOLLOW) == 0) return found.st_uid == geteuid();
    snprintf(database, sizeof database, "%.*s", database_name_length(name), name);
    return fstatat(directory, database, &found, AT_SYMLINK_NOFOLLOW) == 0;
}

static int open_inner(int directory, const char *name, const struct file *file, int depth) {
    if (!S_ISDIR(file->entry.mode) || depth > MAX_DEPTH) return -1;
    return openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

static bool is_complete(int directory, const char *name, const struct file *file, int depth) {
    struct file next;
    bool complete = exists_or_obsolete(directory, name);
    int inner = complete ? open_inner(directory, name, file, depth) : -1;
    for (struct span span = file->contents; inner >= 0 && complete && next_file(&span, &next);)
        complete = is_complete(inner, next.name, &next, depth + 1);
    if (inner >= 0) close(inner);
    return complete;
}

static void restore_entry(int directory, const char *name, const struct file *file, int depth) {
    struct stat found;
    struct file next;
    bool is_new = !exists_or_obsolete(directory, name);
    if (is_new && fstatat(directory, name, &found, AT_SYMLINK_NOFOLLOW) == 0) die_name_taken();
    if (is_new && !create_entry(directory, name, file))
        errno == EEXIST ? die_name_taken() : die_cannot_create();
    int inner = open_inner(directory, name, file, depth);
    if (inner < 0) return; /* not a directory, or the job has replaced the directory */
    /* Restore journals first, while their databases are still missing; see exists_or_obsolete(). */
    for (int journals = 1; journals >= 0; journals--)
        for (struct span span = file->contents; next_file(&span, &next);)
            if ((database_name_length(next.name) > 0) == journals)
                restore_entry(inner, next.name, &next, depth + 1);
    if (is_new && fchmod(inner, file->entry.mode & 01777) != 0) die_cannot_create();
    close(inner);
}

static bool is_guessed(const char *path) {
    return lgetxattr(path, GUESSED_XATTR, NULL, 0) >= 0;
}

/*
 * Whether this is an existing directory that was too large to archive, so that its missing files are unknown.
 */
static bool is_skipped_directory(const struct file *file) {
    struct stat found;
    return file->entry.mode == 0 && lstat(file->name, &found) == 0 && S_ISDIR(found.st_mode) &&
           found.st_uid == geteuid();
}

static struct {
    int restored, unreferenced, skipped_directories;
} counts;

/*
 * Restores one top-level entry if the job references the entry. An entry that is only guessed to be the job's
 * is skipped if the name is taken or the archive has no copy, so that a guess does not hold up the restart.
 */
static void restore_top_level(const struct file *file) {
    struct stat found;
    bool referenced = is_path_referenced(file->name);
    bool guessed = !referenced && S_ISREG(file->entry.mode) && is_series_referenced(file->name);
    if (is_skipped_directory(file)) {
        counts.skipped_directories += referenced;
        return;
    }
    if (!referenced && lstat(file->name, &found) == 0) return;
    counts.restored += referenced || guessed;
    counts.unreferenced += !referenced && !guessed;
    if (!referenced && !guessed) return;
    top_level_path = file->name;
    int parent = open_parent(file->name);
    const char *name = strrchr(file->name, '/') + 1;
    if (file->entry.mode != 0 && is_guessed(file->name)) unlinkat(parent, name, 0);
    restore_entry(parent, name, file, 0);
    if (guessed) lsetxattr(file->name, GUESSED_XATTR, "", 0, 0); /* best effort: needs xattr support */
    close(parent);
}

static bool needs_restore(const struct file *file) {
    return !is_complete(AT_FDCWD, file->name, file, 0) || is_guessed(file->name) ||
           is_skipped_directory(file);
}

void restore_temp_files(char *user, const char *path, const char *images) {
    static struct file missing[MAX_TEMP_FILES];
    size_t count = 0;
    int archive = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int directory = open(images, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (archive < 0 || directory < 0) die(EXIT_REFUSED, "cannot open the archive of temporary files: %m");
    setpriority(PRIO_PROCESS, 0, NICE_LEVEL); /* a user's job can make the search arbitrarily long */
    drop_to_user(user);
    for (struct span span = map_archive(archive);
         count < MAX_TEMP_FILES && next_file(&span, &missing[count]);)
        if (missing[count].name[0] == '/' && needs_restore(&missing[count]))
            add_search_path(missing[count++].name);
    search_images(directory);
    for (int journals = 1; journals >= 0; journals--)
        for (const struct file *file = missing; file < missing + count; file++)
            if ((database_name_length(file->name) > 0) == journals) restore_top_level(file);
    if (counts.restored > 0) warn("restored %d of the job's temporary files", counts.restored);
    if (counts.unreferenced > 0)
        warn("did not restore %d of the user's temporary files, which the job does not appear to reference",
             counts.unreferenced);
    if (counts.skipped_directories > 0)
        warn(
            "%d of the job's temporary directories were too large to copy: files deleted there since the checkpoint were not restored",
            counts.skipped_directories);
}
