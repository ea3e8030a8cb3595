/* Copies the temporary files of a job that stands still. It need not have them open: a compiler has none
 * between two of its steps. Nothing tells whose such a file is, so all are taken that its user has made or
 * changed since it began, the newest first; which of them are the job's is found out when they are needed. */
#include "files/files.h"
#include "files/temporary.h"
#include "lib/errors.h"
#include "lib/text-files.h"

#include <dirent.h>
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
enum { MOST_LOOKS = 4096, MOST_PLACES = 8, FILE_COST_BYTES = 16 << 10 };

static struct found {
    char *path;
    int place; /* the directory that it is in */
    struct stat file;
} found[MOST_PLACES * MOST_LOOKS];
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
    for (const struct dirent *at; looks_left-- > 0 && (at = readdir(directory)) != NULL;) {
        if (strcmp(at->d_name, ".") == 0 || strcmp(at->d_name, "..") == 0) continue;
        int fd = open_own(dirfd(directory), at->d_name, O_PATH, file);
        if (fd < 0) continue;
        close(fd);
        if (S_ISREG(file->st_mode) || S_ISDIR(file->st_mode) || S_ISLNK(file->st_mode)) return at->d_name;
    }
    return NULL;
}

static DIR *open_directory(int above, const char *name) {
    struct stat file;
    int fd = open_own(above, name, O_RDONLY | O_DIRECTORY, &file);
    return fd < 0 ? NULL : fdopendir(fd);
}

static long long changed_ms(const struct stat *file) {
    return file->st_ctim.tv_sec * 1000LL + file->st_ctim.tv_nsec / 1000000;
}

static void look_into(const char *place, long long since_ms) {
    struct stat file;
    DIR *directory = opendir(place);
    looks_left = MOST_LOOKS;
    for (const char *name; directory != NULL && (name = next_own(directory, &file)) != NULL;) {
        struct found *next = &found[found_count];
        *next = (struct found){.place = dirfd(directory), .file = file};
        if (changed_ms(&file) >= since_ms && asprintf(&next->path, "%s/%s", place, name) > 0) found_count++;
    }
}

static int newest_first(const void *one, const void *other) {
    long long later =
        changed_ms(&((const struct found *)other)->file) - changed_ms(&((const struct found *)one)->file);
    return (later > 0) - (later < 0);
}

/* Takes what copying it costs from `left`; false when that is not enough. */
static bool fits(int above, const char *name, const struct stat *file, int depth, long long *left) {
    struct stat inner;
    *left -= FILE_COST_BYTES + (S_ISREG(file->st_mode) ? file->st_size : 0);
    if (*left < 0 || !S_ISDIR(file->st_mode)) return *left >= 0;
    DIR *directory = depth < MOST_DEPTH ? open_directory(above, name) : NULL;
    if (directory == NULL) return false;
    bool all = true;
    for (const char *next; all && (next = next_own(directory, &inner)) != NULL;)
        all = fits(dirfd(directory), next, &inner, depth + 1, left);
    closedir(directory);
    return all && looks_left >= 0;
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
    DIR *directory = depth < MOST_DEPTH ? open_directory(above, name) : NULL;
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
    if (S_ISDIR(file->st_mode)) return add_directory(above, name, depth);
    if (S_ISLNK(file->st_mode)) {
        ssize_t length = readlinkat(above, name, target, sizeof target);
        if (length > 0) append(target, (size_t)length);
        return length > 0;
    }
    /* Its user may have made it larger since it was measured, or a FIFO. */
    int fd = open_own(above, name, O_RDONLY | O_NONBLOCK | O_NOCTTY, &now);
    bool whole = fd >= 0 && S_ISREG(now.st_mode) && end_of_archive() + now.st_size <= MOST_TEMPORARY_BYTES &&
                 sendfile(archive, fd, NULL, (size_t)now.st_size) == now.st_size;
    if (fd >= 0) close(fd);
    return whole;
}

static void add_head(const struct entry *entry, const char *shown) {
    append(entry, sizeof *entry);
    append(shown, entry->name_bytes);
}

/* False: the archive ends in the middle of it. */
static bool add(int above, const char *name, const char *shown, const struct stat *file, int depth) {
    struct entry entry = {file->st_mode, (uint32_t)strlen(shown), 0, file->st_mtim};
    off_t head = end_of_archive();
    add_head(&entry, shown);
    off_t contents = end_of_archive();
    if (!add_contents(above, name, file, depth)) return false;
    entry.bytes = (uint64_t)(end_of_archive() - contents);
    return pwrite(archive, &entry, sizeof entry, head) == sizeof entry;
}

/* A job that finds half of a directory might finish with a wrong result: it has all of one, or none. */
static void add_all(void) {
    long long left = MOST_TEMPORARY_BYTES;
    int measuring_left = MOST_LOOKS;
    qsort(found, found_count, sizeof *found, newest_first);
    for (const struct found *at = found; at < found + found_count && at < found + MOST_TEMPORARY; at++) {
        const char *name = strrchr(at->path, '/') + 1;
        long long then_left = left;
        off_t head = end_of_archive();
        looks_left = measuring_left;
        bool fitting = fits(at->place, name, &at->file, 0, &then_left);
        measuring_left = looks_left;
        looks_left = MOST_LOOKS;
        if (fitting) left = then_left;
        if (fitting && add(at->place, name, at->path, &at->file, 0)) continue;
        if (ftruncate(archive, head) != 0 || lseek(archive, head, SEEK_SET) < 0) die(EXIT_REFUSED, "%m");
        add_head(&(struct entry){.name_bytes = (uint32_t)strlen(at->path)}, at->path);
    }
}

/* $TMPDIR as this process began with it, without slashes behind; NULL: it has none. */
static char *own_place(const char *pid) {
    static char all[1 << 17];
    static const char NAME[] = "TMPDIR=/";
    char path[64];
    snprintf(path, sizeof path, "/proc/%s/environ", pid);
    long length = read_text(path, all, sizeof all);
    for (char *at = all; at < all + length; at += strlen(at) + 1) {
        if (strncmp(at, NAME, strlen(NAME)) != 0) continue;
        char *place = strchr(at, '/');
        for (char *end = place + strlen(place); end > place && end[-1] == '/';) *--end = '\0';
        return strlen(place) < PATH_MAX - NAME_MAX - 1 ? place : NULL;
    }
    return NULL;
}

void save_temporary(char *user, const char *path, const char *pid, const char *since_ms,
                    char *const *places) {
    const char *own = own_place(pid);
    archive = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (archive < 0) die(EXIT_REFUSED, "cannot write to %s: %m", path);
    become(user);
    for (int i = 0; places[i] != NULL && i < MOST_PLACES - 1; i++) {
        look_into(places[i], atoll(since_ms));
        if (own != NULL && strcmp(own, places[i]) == 0) own = NULL;
    }
    if (own != NULL) look_into(own, atoll(since_ms));
    add_all();
}
