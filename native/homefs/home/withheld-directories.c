/* Finds every path of the directories that are never exported as a whole. See withheld-directories.h. */
#include "homefs/home/withheld-directories.h"

#include "homefs/home/mask-mounts.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* A line of mountinfo. `root` is the mounted directory's path inside its file system. */
struct mount_entry {
    unsigned long long id;
    char device[32], root[PATH_MAX], point[PATH_MAX];
};

static char **paths;
static size_t path_count;

/* Returns the part of `path` below `directory`, which is empty or starts with a slash. NULL if not below. */
static const char *part_below(const char *path, const char *directory) {
    size_t length = strcmp(directory, "/") == 0 ? 0 : strlen(directory);
    bool matches = strncmp(path, directory, length) == 0 && (path[length] == '/' || path[length] == '\0');
    return matches ? path + length : NULL;
}

bool is_below(const char *path, const char *directory) {
    return part_below(path, directory) != NULL;
}

/* Returns a new string, or NULL. */
static char *join_paths(const char *directory, const char *rest) {
    char *joined;
    return asprintf(&joined, "%s%s", strcmp(directory, "/") == 0 ? "" : directory, rest) < 0 ? NULL : joined;
}

static bool add_path(const char *directory, const char *rest) {
    paths = reallocarray(paths, path_count + 1, sizeof *paths);
    return paths != NULL && (paths[path_count++] = join_paths(directory, rest)) != NULL;
}

static bool read_mount(FILE *table, struct mount_entry *mount) {
    static char *line;
    static size_t size;
    while (getline(&line, &size, table) > 0) {
        if (sscanf(line, "%llu %*s %31s %4095s %4095s", &mount->id, mount->device, mount->root,
                   mount->point) != 4)
            continue;
        unescape_mount_path(mount->root);
        unescape_mount_path(mount->point);
        return true;
    }
    return false;
}

static bool add_other_paths(FILE *table, const char *path, unsigned long long mount_id) {
    struct mount_entry own, other;
    const char *rest = NULL;
    while (rest == NULL && read_mount(table, &own))
        if (own.id == mount_id) rest = part_below(path, own.point);
    char *inner_path = rest == NULL ? NULL : join_paths(own.root, rest);
    bool ok = inner_path != NULL;
    for (rewind(table); ok && read_mount(table, &other);)
        if (strcmp(other.device, own.device) == 0 && (rest = part_below(inner_path, other.root)) != NULL)
            ok = add_path(other.point, rest);
    free(inner_path);
    return ok;
}

bool withhold_directory(int own_proc, const char *path) {
    char resolved[PATH_MAX];
    struct statx file;
    if (realpath(path, resolved) == NULL || statx(AT_FDCWD, resolved, 0, STATX_MNT_ID, &file) != 0)
        return add_path(path, "");
    FILE *table = fdopen(openat(own_proc, "mountinfo", O_RDONLY | O_CLOEXEC), "r");
    bool ok = table != NULL && add_path(resolved, "") && add_other_paths(table, resolved, file.stx_mnt_id);
    if (table != NULL) fclose(table);
    return ok;
}

bool contains_withheld_directory(const char *path) {
    for (size_t i = 0; i < path_count; i++)
        if (is_below(paths[i], path)) return true;
    return false;
}
