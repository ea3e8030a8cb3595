/* Makes the temporary files of a job again that are gone: it has removed them after its save, or its machine
 * has as it started. Of those that were copied the job's are the ones whose paths it has in its memory. The
 * others stay away: they may be locks of programs that have ended, or what their user wanted to be rid of. */
#include "files/files.h"
#include "files/temporary.h"
#include "lib/errors.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* What is left to read of the archive, or of an entry. */
struct span {
    const char *at, *end;
};

struct file {
    struct entry entry;
    char name[PATH_MAX];
    struct span contents;
    size_t place_bytes; /* of the outermost: how much of the name is its directory, with the slash */
    bool is_known;
};

static struct file files[MOST_TEMPORARY];
static size_t count;

static bool next_file(struct span *span, struct file *file) {
    size_t left = (size_t)(span->end - span->at);
    if (left < sizeof file->entry) return false;
    memcpy(&file->entry, span->at, sizeof file->entry);
    left -= sizeof file->entry;
    size_t name_bytes = file->entry.name_bytes;
    if (name_bytes >= PATH_MAX || name_bytes > left || file->entry.bytes > left - name_bytes)
        die(EXIT_REFUSED, "the copies of its temporary files are damaged");
    const char *name = span->at + sizeof file->entry;
    snprintf(file->name, sizeof file->name, "%.*s", (int)name_bytes, name);
    file->contents = (struct span){name + name_bytes, name + name_bytes + file->entry.bytes};
    span->at = file->contents.end;
    return true;
}

/* Empty where it cannot be. */
static struct span map(int fd) {
    struct stat file;
    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode) || file.st_size == 0) return (struct span){0};
    const char *at = mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    return at == MAP_FAILED ? (struct span){0} : (struct span){at, at + file.st_size};
}

static bool is_in_place_of(const struct file *file, const struct file *other) {
    return file->place_bytes == other->place_bytes && memcmp(file->name, other->name, file->place_bytes) == 0;
}

/* What would go on with a name. Not all languages have a NUL behind one, so anything else ends it. */
static bool goes_on(struct span text) {
    return text.at < text.end && *text.at != '\0' &&
           strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", *text.at) != NULL;
}

/* `text` follows the name of the directory that `first` is the first file of. */
static void note_named(const struct file *first, struct span text) {
    enum { UNIQUE_BYTES = 8 }; /* so long a name is the beginning of no other by chance */
    while (text.at < text.end && *text.at == '/') text.at++;
    for (struct file *file = files + (first - files); file < files + count; file++) {
        const char *name = file->name + file->place_bytes;
        size_t length = file->entry.name_bytes - file->place_bytes;
        if (file->is_known || (size_t)(text.end - text.at) < length || memcmp(text.at, name, length) != 0)
            continue;
        file->is_known = is_in_place_of(file, first) &&
                         (length >= UNIQUE_BYTES || !goes_on((struct span){text.at + length, text.end}));
    }
}

static void search(struct span text) {
    for (const struct file *file = files; file < files + count; file++) {
        const struct file *first = files;
        while (!is_in_place_of(first, file)) first++;
        if (first != file) continue; /* once for each directory */
        for (const char *at = text.at; (at = memchr(at, '/', (size_t)(text.end - at))) != NULL; at++)
            if ((size_t)(text.end - at) > file->place_bytes && at[1] == file->name[1] &&
                memcmp(at, file->name, file->place_bytes) == 0)
                note_named(file, (struct span){at + file->place_bytes, text.end});
    }
}

/* CRIU's images have its memory, and the paths of what it has open; those of earlier rounds lie below. */
static void search_images(int images, int depth) {
    DIR *directory = fdopendir(images);
    for (const struct dirent *at; directory != NULL && (at = readdir(directory)) != NULL;) {
        const char *suffix = strrchr(at->d_name, '.');
        bool is_image = suffix != NULL && strcmp(suffix, ".img") == 0;
        if (!is_image && (at->d_name[0] == '.' || depth == 1)) continue;
        int fd = openat(images, at->d_name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC | (is_image ? 0 : O_DIRECTORY));
        if (fd >= 0 && !is_image) search_images(fd, depth + 1);
        if (fd < 0 || !is_image) continue;
        struct span text = map(fd);
        close(fd);
        if (text.at == NULL) continue;
        search(text);
        munmap((void *)(uintptr_t)text.at, (size_t)(text.end - text.at));
    }
    if (directory != NULL) closedir(directory);
}

/* It has its name when it is whole: the next attempt would take half of one for the job's. */
static bool make_regular(int directory, const char *name, const struct file *file) {
    char unfinished[32];
    snprintf(unfinished, sizeof unfinished, ".krg-unfinished-%d", getpid());
    int fd = openat(directory, unfinished, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) return false;
    errno = ENOSPC; /* of a write that ends early */
    bool done = write(fd, file->contents.at, file->entry.bytes) == (ssize_t)file->entry.bytes &&
                fchmod(fd, file->entry.mode & 0777) == 0 &&
                futimens(fd, (struct timespec[]){file->entry.modified, file->entry.modified}) == 0 &&
                linkat(directory, unfinished, directory, name, 0) == 0;
    int error = errno;
    close(fd);
    unlinkat(directory, unfinished, 0);
    errno = error;
    return done;
}

static void make(int directory, const char *name, const struct file *file, const char *outermost, int depth);

static bool fill_directory(int above, const char *name, const struct file *file, const char *outermost,
                           int depth) {
    struct stat found;
    struct file inner;
    bool is_new = mkdirat(above, name, 0700) == 0;
    int directory = openat(above, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (directory < 0) return errno == ENOTDIR; /* the job has put something else there */
    if (fstat(directory, &found) != 0 || found.st_uid != geteuid())
        die(EXIT_REFUSED, "%s, where it has temporary files, is another user's by now", outermost);
    for (struct span span = file->contents; depth < MOST_DEPTH && next_file(&span, &inner);)
        make(directory, inner.name, &inner, outermost, depth + 1);
    bool done = !is_new || fchmod(directory, file->entry.mode & 01777) == 0;
    close(directory);
    return done;
}

static void make(int directory, const char *name, const struct file *file, const char *outermost, int depth) {
    struct stat found;
    char target[PATH_MAX];
    bool is_there = fstatat(directory, name, &found, AT_SYMLINK_NOFOLLOW) == 0, done = true;
    /* Anybody can take a name there when a machine has started, and would read what the job writes. */
    if (is_there && found.st_uid != geteuid())
        die(EXIT_REFUSED, "%s, a temporary file of its, is another user's by now", outermost);
    if (!is_there && file->entry.mode == 0)
        die(EXIT_REFUSED,
            "%s is gone, a temporary file of which there is no copy: it goes on when something has that name",
            outermost);
    if (S_ISDIR(file->entry.mode)) {
        done = fill_directory(directory, name, file, outermost, depth);
    } else if (!is_there && S_ISLNK(file->entry.mode)) {
        snprintf(target, sizeof target, "%.*s", (int)file->entry.bytes, file->contents.at);
        done = symlinkat(target, directory, name) == 0;
    } else if (!is_there) {
        done = make_regular(directory, name, file);
    }
    if (!done) die(EXIT_REFUSED, "%s, a temporary file of its, cannot be made again: %m", outermost);
}

bool extract_temporary(int archive, const char *path, int to) {
    struct file file;
    for (struct span span = map(archive); next_file(&span, &file);) {
        size_t length = file.entry.name_bytes;
        if (strncmp(path, file.name, length) != 0) continue;
        if (S_ISREG(file.entry.mode) && path[length] == '\0')
            return write(to, file.contents.at, file.entry.bytes) == (ssize_t)file.entry.bytes;
        if (!S_ISDIR(file.entry.mode) || path[length] != '/') continue;
        span = file.contents;
        path += length + 1;
    }
    return false;
}

/* Then its memory need not be searched for that. */
static bool is_there(const struct file *file) {
    struct stat found;
    return !S_ISDIR(file->entry.mode) && lstat(file->name, &found) == 0 && found.st_uid == geteuid();
}

void restore_temporary(char *user, const char *path, const char *images) {
    int archive = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int directory = open(images, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (archive < 0 || directory < 0) die(EXIT_REFUSED, "cannot open the copies of its temporary files: %m");
    become(user);
    for (struct span span = map(archive); count < MOST_TEMPORARY && next_file(&span, &files[count]);) {
        const char *slash = strrchr(files[count].name, '/');
        files[count].place_bytes = slash == NULL ? 0 : (size_t)(slash + 1 - files[count].name);
        if (slash != NULL && !is_there(&files[count])) count++;
    }
    if (count > 0) search_images(directory, 0);
    for (const struct file *file = files; file < files + count; file++) {
        char place[PATH_MAX];
        if (!file->is_known) continue;
        snprintf(place, sizeof place, "%.*s", (int)file->place_bytes, file->name);
        int above = open(place, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (above < 0) die(EXIT_REFUSED, "%s, where it has temporary files, cannot be opened: %m", place);
        make(above, file->name + file->place_bytes, file, file->name, 0);
        close(above);
    }
}
