/* Keeps a restricted homefs file server from creating or moving symbolic links. See symlink-guard.h. */
#include "homefs/home/symlink-guard.h"

#include "homefs/home/exports.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

/* Limits on the search of one directory tree, which bound a request's descriptors and duration. */
enum { MAX_DEPTH = 32, MAX_ENTRIES = 100000 };

int create_symlink_at(const char *target, int directory, const char *name) {
    if (is_server_restricted()) return errno = EPERM, -1;
    return symlinkat(target, directory, name);
}

bool may_link(int fd) {
    struct stat file;
    return !is_server_restricted() || (fstat(fd, &file) == 0 && !S_ISLNK(file.st_mode));
}

static bool is_free_of_links(int directory, const char *name, int depth, int *entries_left) {
    struct stat file;
    if (fstatat(directory, name, &file, AT_SYMLINK_NOFOLLOW) != 0) return errno == ENOENT;
    if (!S_ISDIR(file.st_mode)) return !S_ISLNK(file.st_mode);
    if (depth == MAX_DEPTH) return false;
    int fd = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *listing = fd < 0 ? NULL : fdopendir(fd);
    if (listing == NULL) {
        if (fd >= 0) close(fd);
        return false;
    }
    bool is_free = true;
    for (const struct dirent *entry; is_free && (errno = 0, entry = readdir(listing)) != NULL;) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        is_free = --*entries_left >= 0 &&
                  (entry->d_type == DT_REG || is_free_of_links(fd, entry->d_name, depth + 1, entries_left));
    }
    is_free = is_free && errno == 0;
    closedir(listing);
    return is_free;
}

bool may_rename(int directory, const char *name) {
    int entries_left = MAX_ENTRIES;
    return !is_server_restricted() || is_free_of_links(directory, name, 0, &entries_left);
}
