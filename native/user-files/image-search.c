/*
 * Searches the CRIU images of a checkpoint for file paths, to find out which temporary files belong to the
 * checkpointed job. Used by temp-restore.c in krg-user-files. The images contain the job's memory and the
 * paths of its open files, and a generated temporary name occurs in no other program.
 *
 * A "series" is a set of numbered files such as part-1 and part-2, whose common "stem" is "part-".
 */
#include "lib/errors.h"
#include "user-files/temp-files.h"

#include <ctype.h>
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * A name of at least UNIQUE_BYTES is not a prefix of another name by chance. A number of at least
 * MIN_CLUSTER_PID may be a cluster-wide PID (proto/pid.ts) or a timestamp, and does not indicate a series.
 */
enum { UNIQUE_BYTES = 8, MIN_STEM_BYTES = 2, MIN_CLUSTER_PID = 1 << 16, MAX_DIRECTORIES = 16 };

struct text {
    const char *at;
    size_t length;
};

static struct name {
    struct text text;
    bool is_stem; /* the text is a series' stem, not a full name */
    bool is_found;
} names[2 * MAX_TEMP_FILES];
static size_t name_count;
static bool has_length[2][NAME_MAX + 1];         /* indexed by is_stem and length */
static struct text directories[MAX_DIRECTORIES]; /* each with a trailing slash */
static size_t directory_count;

static struct name name_of(const char *path) {
    const char *name = strrchr(path, '/') + 1;
    return (struct name){.text = {name, strnlen(name, NAME_MAX)}};
}

/* Returns the stem of the path's last component. The length is 0 if the name is not part of a series. */
static struct name stem_of(const char *path) {
    const char *name = strrchr(path, '/') + 1;
    size_t length = strcspn(name, "0123456789"), digits = strspn(name + length, "0123456789");
    bool is_numbered = digits > 0 && length >= MIN_STEM_BYTES && length <= NAME_MAX &&
                       !isalpha((unsigned char)name[length + digits]) &&
                       strtoull(name + length, NULL, 10) < MIN_CLUSTER_PID;
    return (struct name){.text = {name, is_numbered ? length : 0}, .is_stem = true};
}

static void add_search_name(struct name name) {
    if (name.text.length == 0) return;
    names[name_count++] = name;
    has_length[name.is_stem][name.text.length] = true;
}

void add_search_path(const char *path) {
    const struct text directory = {path, (size_t)(strrchr(path, '/') + 1 - path)};
    add_search_name(name_of(path));
    add_search_name(stem_of(path));
    for (const struct text *at = directories; at < directories + directory_count; at++)
        if (at->length == directory.length && memcmp(at->at, path, at->length) == 0) return;
    if (directory_count < MAX_DIRECTORIES) directories[directory_count++] = directory;
}

static int compare_names(const void *left, const void *right) {
    const struct name *first = left, *second = right;
    if (first->is_stem != second->is_stem) return first->is_stem - second->is_stem;
    if (first->text.length != second->text.length) return first->text.length < second->text.length ? -1 : 1;
    return memcmp(first->text.at, second->text.at, first->text.length);
}

/*
 * `names` may contain duplicates. The search always returns the same one, so only that entry needs
 * `is_found`.
 */
static struct name *find_name(struct name name) {
    return bsearch(&name, names, name_count, sizeof *names, compare_names);
}

static bool is_found(struct name name) {
    const struct name *found = find_name(name);
    return found != NULL && found->is_found;
}

bool is_path_referenced(const char *path) {
    return is_found(name_of(path));
}

bool is_series_referenced(const char *path) {
    return is_found(stem_of(path));
}

static void mark_found(struct name name) {
    struct name *found = has_length[name.is_stem][name.text.length] ? find_name(name) : NULL;
    if (found != NULL) found->is_found = true;
}

/*
 * Marks the names that match the text after a directory path. Tries every length, because not all languages
 * terminate strings with a NUL.
 */
static void match_names(const char *at, const char *end) {
    while (at < end && *at == '/') at++;
    for (size_t length = 1; length <= NAME_MAX && at + length < end; length++) {
        unsigned char last = (unsigned char)at[length - 1], next = (unsigned char)at[length];
        if (last == '\0' || last == '/') return;
        bool name_continues = isalnum(next) || next == '.' || next == '_' || next == '-';
        if (length >= UNIQUE_BYTES || !name_continues) mark_found((struct name){.text = {at, length}});
        if (!name_continues || isdigit(next))
            mark_found((struct name){.text = {at, length}, .is_stem = true});
    }
}

static void search_file(int fd) {
    struct stat file;
    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode) || file.st_size == 0) return;
    char *text = mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0), *end = text + file.st_size;
    if (text == MAP_FAILED) die(EXIT_REFUSED, "cannot read the checkpoint images: %m");
    for (const char *at = text; (at = memchr(at, '/', (size_t)(end - at))) != NULL; at++)
        for (const struct text *wanted = directories; wanted < directories + directory_count; wanted++)
            if ((size_t)(end - at) > wanted->length && memcmp(at, wanted->at, wanted->length) == 0)
                match_names(at + wanted->length, end);
    munmap(text, (size_t)file.st_size);
}

/* Searches the .img files in `images` and in its direct subdirectories, which hold earlier dumps. */
static void search_directory(int images, bool is_subdirectory) {
    DIR *directory = fdopendir(images);
    for (const struct dirent *at; directory != NULL && (at = readdir(directory)) != NULL;) {
        const char *suffix = strrchr(at->d_name, '.');
        bool is_image = suffix != NULL && strcmp(suffix, ".img") == 0;
        if (!is_image && (at->d_name[0] == '.' || is_subdirectory)) continue;
        int fd = openat(images, at->d_name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC | (is_image ? 0 : O_DIRECTORY));
        if (fd < 0 && is_image) die(EXIT_REFUSED, "cannot read the checkpoint images: %m");
        if (fd >= 0 && !is_image) search_directory(fd, true);
        if (!is_image) continue;
        search_file(fd);
        close(fd);
    }
    if (directory != NULL) closedir(directory);
}

void search_images(int images) {
    qsort(names, name_count, sizeof *names, compare_names);
    if (name_count > 0) search_directory(images, false);
    else close(images);
}
