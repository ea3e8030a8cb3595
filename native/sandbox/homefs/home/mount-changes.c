/* Turns changes of the mount table into invalidations. See mount-changes.h. */
#include "sandbox/homefs/home/mount-changes.h"

#include "base/system/errors.h"
#include "sandbox/homefs/common/mounts.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/invalidations.h"
#include "sandbox/homefs/home/mask-mounts.h"
#include "sandbox/homefs/home/mount-points.h"
#include "sandbox/homefs/home/mount-table.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { CACHED_LOOKUP_ATTEMPTS = 8, MAX_COVERED_DIRECTORIES = 16 };

/*
 * Looks up a path that any user may have chosen, so follows no symbolic link and waits for no file system.
 * Returns 0 or an errno, which is EAGAIN if the kernel's cache does not have the answer.
 */
static int stat_cached(const char *path, struct stat *file) {
    struct statx found;
    int fd = -1;
    /* Any concurrent change of a mount table also causes EAGAIN. */
    for (int i = 0; i < CACHED_LOOKUP_ATTEMPTS && fd < 0; i++)
        if ((fd = open_cached_path(path)) < 0 && errno != EAGAIN) return errno;
    if (fd < 0) return EAGAIN;
    int error = statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &found) == 0 ? 0 : errno;
    close(fd);
    if (error != 0) return error;
    *file =
        (struct stat){.st_dev = makedev(found.stx_dev_major, found.stx_dev_minor), .st_ino = found.stx_ino};
    return 0;
}

/*
 * Returns the node ID of a directory, or 0. Overwrites `path`. The names in the inode table are only the
 * fallback, because the table has one name for each directory, and that name can be outdated.
 */
static uint32_t find_directory(char *path) {
    struct stat file;
    char *rest = NULL;
    int error = stat_cached(path[0] == '\0' ? "/" : path, &file);
    if (error != EAGAIN) return error == 0 ? find_node(&file) : 0;
    uint32_t id = fstat(home_root_descriptor(), &file) == 0 ? find_node(&file) : 0;
    for (char *name = strtok_r(path, "/", &rest); id != 0 && name != NULL; name = strtok_r(NULL, "/", &rest))
        if (find_named_nodes(id, name, &id, 1) == 0) return 0;
    return id;
}

static bool has_mount_point(const struct mount_table *table, const char *mount_point) {
    for (const struct mount_line *line = table->lines; line < table->lines + table->count; line++)
        if (strcmp(mount_point_of(line), mount_point) == 0) return true;
    return false;
}

/*
 * Invalidates the names inside the directories that a removed mount has covered. Those files' descriptors may
 * belong to a detached shield, which shows no mounts, and only a lookup replaces a descriptor. And while the
 * cover or its shield existed, find_directory() attributed the mount changes below to the wrong file system.
 */
static void invalidate_uncovered(uint32_t directory, const char *name, uint64_t removed_device) {
    uint32_t found[MAX_COVERED_DIRECTORIES];
    size_t count = find_named_nodes(directory, name, found, MAX_COVERED_DIRECTORIES);
    for (size_t i = 0; i < count; i++)
        if (device_of_node(found[i]) != removed_device) invalidate_names_below(found[i]);
}

/*
 * `remaining` is the table that has lost the mount, or NULL for a new mount. `removed_device` is the file
 * system that has left the mount point, or 0.
 */
static void invalidate_mount_point(const struct mount_line *line, const struct mount_table *remaining,
                                   uint64_t removed_device) {
    char path[4 * PATH_MAX];
    struct stat now = {0};
    snprintf(path, sizeof path, "%s", mount_point_of(line));
    unescape_mount_path(path);
    char *name = strrchr(path, '/');
    if (name == NULL || name[1] == '\0') return;
    int error = remaining == NULL ? 0 : stat_cached(path, &now);
    *name++ = '\0';
    uint32_t directory = find_directory(path);
    if (directory == 0) return;
    uint64_t parent_dev = device_of_node(directory);
    /* If the name is a mount point again, a guest may already be using the new mount. */
    bool is_unmounted =
        remaining != NULL && line->device != parent_dev &&
        (error == 0 ? now.st_dev == parent_dev : !has_mount_point(remaining, mount_point_of(line)));
    invalidate_mount_name(directory, name, is_unmounted);
    if (remaining != NULL) invalidate_uncovered(directory, name, removed_device);
}

static bool has_mount(const struct mount_table *table, const struct mount_line *line) {
    const struct mount_line *found = find_mount(table, line->id);
    return found != NULL && !is_shield(table, found) && strcmp(found->place, line->place) == 0;
}

/* Whether the mount is one of the copies that a new shield of an ancestor has brought along. */
static bool is_copy(const struct mount_table *table, const struct mount_table *other,
                    const struct mount_line *line) {
    for (size_t depth = 0; line != NULL && depth < table->count && find_mount(other, line->id) == NULL;
         depth++) {
        if (is_shield(table, line)) return true;
        line = find_mount(table, line->parent);
    }
    return false;
}

/*
 * Whether the remote node may have cached a part of the file system that contains the mount point of `line`.
 * Otherwise the server avoids the lookup, which could make a concurrent umount(2) fail with EBUSY.
 */
static bool may_be_cached(const struct mount_table *table, const struct mount_line *line) {
    const struct mount_line *container = line;
    for (size_t depth = 0; depth < table->count; depth++) {
        if ((container = find_mount(table, container->parent)) == NULL) return true;
        if (strcmp(mount_point_of(container), mount_point_of(line)) != 0)
            return container->has_subvolumes || has_node_on_device(container->device);
    }
    return true;
}

/*
 * Whether a mount still exists, but has lost its shield. If a covering mount is added and removed between two
 * reads of the mount table, the lost shield is the only evidence.
 */
static bool has_lost_shield(const struct mount_table *before, const struct mount_table *after,
                            const struct mount_line *shield) {
    const struct mount_line *now = find_mount(after, shield->id);
    return (now == NULL || !is_shield(after, now)) && has_mount(after, find_mount(before, shield->parent));
}

/* Invalidates the mount points of the mounts that `table` has and `other` lacks. */
static void invalidate_difference(const struct mount_table *table, const struct mount_table *other,
                                  bool is_removed) {
    for (const struct mount_line *line = table->lines; line < table->lines + table->count; line++) {
        bool is_same = is_shield(table, line) ? !is_removed || !has_lost_shield(table, other, line)
                                              : has_mount(other, line) || is_copy(table, other, line);
        if (is_same) continue;
        if (is_removed) supersede_descriptors();
        if (!may_be_cached(table, line)) continue;
        const struct mount_line *parent = find_mount(table, line->parent);
        bool is_device_kept = parent != NULL && parent->device == line->device;
        invalidate_mount_point(line, is_removed ? other : NULL, is_device_kept ? 0 : line->device);
    }
}

static int table_fd = -1;
static struct mount_table known;

void init_mount_watch(void) {
    if ((table_fd = open_mount_table()) < 0) die(EXIT_REFUSED, "cannot read the mount table: %m");
    known = read_mount_table(table_fd);
    note_initial_mounts(table_fd);
}

bool has_mount_table_changed(void) {
    return table_fd >= 0 && poll(&(struct pollfd){.fd = table_fd, .events = POLLPRI}, 1, 0) > 0;
}

void invalidate_changed_mounts(void) {
    struct mount_table current = read_mount_table(table_fd);
    invalidate_difference(&known, &current, true);
    invalidate_difference(&current, &known, false);
    free_mount_table(&known);
    known = current;
}
