/* Copies the temporary files of a job that stands still. It need not have them open: a compiler has none
 * between two of its steps. Nothing tells whose such a file is, so all are taken that its user has made since
 * it began; which of them are the job's is found out when they are needed. */
#include "files/files.h"
#include "files/temporary.h"
#include "lib/birth-time.h"
#include "lib/errors.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The job stands still meanwhile, and others can fill /tmp with names. */
enum { MOST_LOOKS = 8192, MOST_BYTES = 16 << 20, FILE_COST_BYTES = 16 << 10 };

static struct found {
    char *path;
    int place; /* the directory that it is in */
    struct stat file;
    long long cost_bytes;
} found[MOST_TEMPORARY - 1]; /* and $TMPDIR itself */
static size_t found_count;
static int archive;
static int looks_left;

/* Not through links, nor into what is mounted there, which may never answer. -1 unless it is the user's. */
static int open_own(int directory, const char *name, int flags, struct stat *file) {
    struct open_how how = {.flags = (unsigned)(flags | O_NOFOLLOW | O_CLOEXEC),
                           .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int fd = (int)syscall(SYS_openat2, directory, name, &how, sizeof how);
    if (fd < 0 || (fstat(fd, file) == 0 && file->st_uid == geteuid())) return fd;
    close(fd);
    return -1;
}

/* The next name in it of something that can be copied; NULL at its end, or when enough was looked at. */
static const char *next_own(DIR *directory, struct stat *file) {
    for (const struct dirent *at; (at = readdir(directory)) != NULL && looks_left-- > 0;) {
        if (strcmp(at->d_name, ".") == 0 || strcmp(at->d_name, "..") == 0) continue;
        int fd = open_own(dirfd(directory), at->d_name, O_PATH, file);
        if (fd < 0) continue;
        close(fd);
        if (S_ISREG(file->st_mode) || S_ISDIR(file->st_mode) || S_ISLNK(file->st_mode) ||
            S_ISFIFO(file->st_mode))
            return at->d_name;
    }
    return NULL;
}

static DIR *open_directory(int above, const char *name, int depth) {
    struct stat file;
    int fd = depth < MOST_DEPTH ? open_own(above, name, O_RDONLY | O_DIRECTORY, &file) : -1;
    return fd < 0 ? NULL : fdopendir(fd);
}

/* A name that the job has been handed, such as that of a ticket or of where its shell was before, is in its
 * memory and tells nothing. */
static bool is_inherited(const char *path, char *const *environment) {
    for (; *environment != NULL; environment++)
        for (const char *at = *environment; (at = strstr(at + 1, path)) != NULL;)
            if (strchr("=: ", at[-1]) != NULL && strchr("/: ,;", at[strlen(path)]) != NULL) return true;
    return false;
}

static void look_into(DIR *directory, const char *place, int64_t since_ms, char *const *environment) {
    struct stat file;
    looks_left = MOST_LOOKS;
    for (const char *name; directory != NULL && (name = next_own(directory, &file)) != NULL;) {
        char *path;
        /* Where the file system does not know when it was made: when it was changed. */
        int64_t made_ns =
            born_ns(dirfd(directory), name) ?: file.st_ctim.tv_sec * 1000000000LL + file.st_ctim.tv_nsec;
        if (made_ns / 1000000 < since_ms || asprintf(&path, "%s/%s", place, name) < 0) continue;
        if (found_count == sizeof found / sizeof *found) looks_left = -1;
        else if (!is_inherited(path, environment))
            found[found_count++] = (struct found){.path = path, .place = dirfd(directory), .file = file};
    }
    if (looks_left < 0) warn("%s has too many names for all its temporary files to be copied", place);
}

/* What copying it costs; more than MOST_BYTES: it cannot be. */
static long long measure(int above, const char *name, const struct stat *file, int depth) {
    struct stat inner;
    long long bytes = FILE_COST_BYTES + (S_ISREG(file->st_mode) ? file->st_size : 0);
    if (!S_ISDIR(file->st_mode)) return bytes;
    DIR *directory = open_directory(above, name, depth);
    if (directory == NULL) return MOST_BYTES + 1;
    for (const char *next; bytes <= MOST_BYTES && (next = next_own(directory, &inner)) != NULL;)
        bytes += measure(dirfd(directory), next, &inner, depth + 1);
    closedir(directory);
    return looks_left < 0 ? MOST_BYTES + 1 : bytes;
}

static int smallest_first(const void *one, const void *other) {
    long long more = ((const struct found *)one)->cost_bytes - ((const struct found *)other)->cost_bytes;
    return (more > 0) - (more < 0);
}

static void append(const void *bytes, size_t size) {
    if (write(archive, bytes, size) != (ssize_t)size) die(EXIT_REFUSED, "there is no room for copies");
}

static off_t end_of_archive(void) {
    return lseek(archive, 0, SEEK_CUR);
}

static bool add(int above, const char *name, const char *shown, const struct stat *file, int depth);

static bool add_directory(int above, const char *name, int depth) {
    struct stat inner;
    DIR *directory = open_directory(above, name, depth);
    if (directory == NULL) return false;
    bool all = true;
    for (const char *next; all && (next = next_own(directory, &inner)) != NULL;)
        all = add(dirfd(directory), next, next, &inner, depth + 1);
    closedir(directory);
    return all && looks_left >= 0;
}

static bool add_contents(int above, const char *name, const struct stat *file, int depth) {
    char target[PATH_MAX];
    struct stat now;
    if (S_ISFIFO(file->st_mode)) return true;
    if (S_ISDIR(file->st_mode)) return add_directory(above, name, depth);
    if (S_ISLNK(file->st_mode)) {
        ssize_t length = readlinkat(above, name, target, sizeof target);
        if (length > 0) append(target, (size_t)length);
        return length > 0;
    }
    /* Its user may have made it larger since it was measured, or a FIFO. */
    int fd = open_own(above, name, O_RDONLY | O_NONBLOCK | O_NOCTTY, &now);
    bool whole = fd >= 0 && S_ISREG(now.st_mode) && now.st_size <= MOST_BYTES - end_of_archive() &&
                 sendfile(archive, fd, NULL, (size_t)now.st_size) == now.st_size;
    if (fd >= 0) close(fd);
    return whole;
}

static void add_head(struct entry entry, const char *shown) {
    entry.name_bytes = (uint32_t)strlen(shown);
    append(&entry, sizeof entry);
    append(shown, entry.name_bytes);
}

/* False: the archive ends in the middle of it. */
static bool add(int above, const char *name, const char *shown, const struct stat *file, int depth) {
    off_t head = end_of_archive();
    add_head((struct entry){.mode = file->st_mode, .modified = file->st_mtim}, shown);
    off_t contents = end_of_archive();
    if (!add_contents(above, name, file, depth)) return false;
    uint64_t bytes = (uint64_t)(end_of_archive() - contents);
    return pwrite(archive, &bytes, sizeof bytes, head + (off_t)offsetof(struct entry, bytes)) == sizeof bytes;
}

/* A job that finds half of a directory might finish with a wrong result: it has all of one, or none. The
 * smallest go first, so that one large file of another program does not take the room of all. */
static void add_all(void) {
    long long left_bytes = MOST_BYTES;
    int too_large = 0;
    looks_left = MOST_LOOKS;
    for (struct found *at = found; at < found + found_count; at++)
        at->cost_bytes = measure(at->place, strrchr(at->path, '/') + 1, &at->file, 0);
    qsort(found, found_count, sizeof *found, smallest_first);
    looks_left = MOST_LOOKS;
    for (const struct found *at = found; at < found + found_count; at++) {
        off_t head = end_of_archive();
        bool fits = at->cost_bytes <= left_bytes;
        if (fits) left_bytes -= at->cost_bytes;
        if (fits && add(at->place, strrchr(at->path, '/') + 1, at->path, &at->file, 0)) continue;
        if (ftruncate(archive, head) != 0 || lseek(archive, head, SEEK_SET) < 0) die(EXIT_REFUSED, "%m");
        add_head((struct entry){0}, at->path);
        too_large++;
    }
    if (too_large > 0)
        warn("%d temporary files or directories of its user's are too large to be copied", too_large);
}

/* $TMPDIR, without slashes behind; NULL: it has none. */
static char *own_place(char *const *environment) {
    static const char NAME[] = "TMPDIR=/";
    while (*environment != NULL && strncmp(*environment, NAME, strlen(NAME)) != 0) environment++;
    char *place = *environment == NULL ? NULL : strdup(strchr(*environment, '/'));
    if (place == NULL || strlen(place) >= PATH_MAX - NAME_MAX - 1) return NULL;
    for (char *end = place + strlen(place); end > place && end[-1] == '/';) *--end = '\0';
    return place[0] == '\0' ? NULL : place;
}

/* Not through links: a host can make them, to what it was not lent. */
static void look_into_own(const char *place, int64_t since_ms, char *const *environment) {
    struct stat file;
    struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    int fd = (int)syscall(SYS_openat2, AT_FDCWD, place, &how, sizeof how);
    if (fd < 0 && errno == ELOOP) warn("what is in its $TMPDIR is not copied: there is a link on the way");
    if (fd < 0 || fstat(fd, &file) != 0) return;
    look_into(fdopendir(fd), place, since_ms, environment);
    /* Also without anything in it: the job goes on making files there. */
    if (file.st_uid == geteuid()) add_head((struct entry){.mode = file.st_mode}, place);
}

void save_temporary(char *user, const char *path, int64_t since_ms, char *const *words) {
    char *const *environment = words;
    while (*environment != NULL && (*environment)[0] == '/') environment++;
    const char *own = own_place(environment);
    archive = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (archive < 0) die(EXIT_REFUSED, "cannot write to %s: %m", path);
    become(user);
    for (char *const *place = words; place < environment; place++) {
        look_into(opendir(*place), *place, since_ms, environment);
        if (own != NULL && strcmp(own, *place) == 0) own = NULL;
    }
    if (own != NULL) look_into_own(own, since_ms, environment);
    add_all();
}
