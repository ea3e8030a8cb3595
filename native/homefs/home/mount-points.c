/* Mount points in the homefs file server on the home node. See mount-points.h. */
#include "homefs/home/mount-points.h"

#include "homefs/home/cache-invalidation.h"
#include "homefs/home/entries.h"
#include "homefs/home/hidden-paths.h"
#include "homefs/home/inodes.h"
#include "homefs/home/mask-mounts.h"
#include "homefs/home/mount-shields.h"
#include "homefs/home/mount-table.h"
#include "homefs/home/proc-path.h"
#include "homefs/mounts.h"
#include "lib/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static const int PATH_FLAGS = O_PATH | O_NOFOLLOW | O_CLOEXEC;
enum { CACHED_LOOKUP_ATTEMPTS = 8, ENTER_ATTEMPTS = 3, MAX_COVERED_DIRECTORIES = 16 };

/* ---- lookups ---- */

static uint64_t device_of(uint64_t id) {
    uint64_t dev, ino;
    identify_node(id, &dev, &ino);
    return dev;
}

static bool has_type(int fd, long magic) {
    struct statfs system;
    return fstatfs(fd, &system) == 0 && system.f_type == magic;
}

/* Whether a listing must leave a directory to a later lookup. Directories in autofs trigger automounts. */
static bool needs_lookup(int fd, uint32_t directory, const struct statx *file) {
    return (file->stx_attributes & (STATX_ATTR_MOUNT_ROOT | STATX_ATTR_AUTOMOUNT)) != 0 ||
           (S_ISDIR(file->stx_mode) &&
            (makedev(file->stx_dev_major, file->stx_dev_minor) != device_of(directory) ||
             (file->stx_dev_major == 0 && file->stx_size == 0 && has_type(fd, AUTOFS_SUPER_MAGIC))));
}

static uint64_t mount_id_of(int fd) {
    struct statx file = {0};
    statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &file);
    return file.stx_mnt_id;
}

/*
 * Shields the mount at `name`, and closes `root`, which is the result of a first lookup. Returns a descriptor
 * or a negative errno. A lookup can find an obsolete shield, which the helper detaches before it replies. The
 * next lookup then finds a mount without a shield, so the lookups continue until two of them agree.
 */
static int enter_mount(int directory, const char *name, int root) {
    for (int attempt = 1;; attempt++) {
        shield_mount(root);
        int next = openat(directory, name, PATH_FLAGS);
        if (next < 0) next = -errno;
        bool is_final = next < 0 || attempt == ENTER_ATTEMPTS || mount_id_of(next) == mount_id_of(root);
        close(root);
        if (is_final) return next;
        root = next;
    }
}

int open_child(int fd, uint32_t directory, const char *name, bool is_for_listing) {
    struct statx file = {0};
    /* With O_PATH, only O_DIRECTORY triggers an automount. */
    int child = is_for_listing ? -1 : openat(fd, name, PATH_FLAGS | O_DIRECTORY);
    if (is_for_listing || (child < 0 && errno == ENOTDIR)) child = openat(fd, name, PATH_FLAGS);
    if (child < 0) return -errno;
    statx(child, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE | STATX_SIZE, &file);
    if (S_ISSOCK(file.stx_mode) && is_session_socket(fd, name)) return close(child), -ENOENT;
    if (is_for_listing && needs_lookup(child, directory, &file)) return close(child), -EXDEV;
    if ((file.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0) return child;
    if ((child = enter_mount(fd, name, child)) < 0) return child;
    /* A procfs gives access to this process. Those that existed at the start are masked. */
    return has_type(child, PROC_SUPER_MAGIC) ? (close(child), -EACCES) : child;
}

static uint32_t mirrored_attributes_of(int fd) {
    enum { NO_SYMLINKS = 0x2000 }; /* ST_NOSYMFOLLOW, which older headers lack */
    struct statfs system;
    if (fstatfs(fd, &system) != 0) return 0;
    return ((system.f_flags & ST_NOEXEC) != 0 ? MIRRORED_NOEXEC : 0) |
           ((system.f_flags & NO_SYMLINKS) != 0 ? MIRRORED_NOSYMFOLLOW : 0);
}

static bool is_mount_point(int directory, const char *name) {
    struct statx file = {0};
    statx(directory, name, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, 0, &file);
    return (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

static const char *mount_point_of(const struct mount_line *line) {
    return strrchr(line->place, ' ') + 1;
}

static struct mount_table initial;

/*
 * Whether the mount point `fd` is newer than this worker. The remote kernel may then have cached the
 * directory under the same name, and would treat the directory as deleted if a stub took that name.
 */
static bool is_late_mount(int fd) {
    char path[PATH_MAX] = "", listed[4 * PATH_MAX];
    if (initial.count == 0 || readlink(proc_path(fd), path, sizeof path - 1) < 0) return false;
    for (size_t i = 0; i < initial.count; i++) {
        snprintf(listed, sizeof listed, "%s", mount_point_of(&initial.lines[i]));
        unescape_mount_path(listed);
        if (strcmp(listed, path) == 0) return false;
    }
    return true;
}

int finish_lookup(struct request *request, int fd) {
    struct mount_entry *out = (void *)request->reply->body;
    uint32_t directory = (uint32_t)request->in.nodeid;
    uint64_t dev = device_of(out->entry.nodeid), parent_dev = device_of(directory);
    struct stat root;
    if (!S_ISDIR(out->entry.attr.mode) || (dev == parent_dev && !is_mount_point(fd, request->name)) ||
        is_node_local_mask(dev) || fstat(home_root_descriptor(), &root) != 0)
        return (int)sizeof out->entry;
    /* The node's own descriptor may belong to another mount of the same directory. */
    int child = openat(fd, request->name, PATH_FLAGS);
    out->attributes = mirrored_attributes_of(child);
    bool needs_mount =
        dev != parent_dev || (out->attributes != mirrored_attributes_of(fd) && !is_late_mount(child));
    if (child >= 0) close(child);
    if (!needs_mount) return (int)sizeof out->entry;
    out->device = dev == root.st_dev ? ROOT_DEVICE : dev;
    out->directory_generation = generation_of_node(directory);
    return (int)sizeof *out;
}

int look_up_by_number(struct request *request) {
    struct fuse_entry_out *entry = (void *)request->reply->body;
    uint64_t number = strtoull(request->name, NULL, 10);
    uint32_t id = node_of_stub(number);
    if (id <= FUSE_ROOT_ID || (number != id && type_of_node(id) != S_IFDIR)) return -ENOENT;
    int error = make_uncached_entry(entry, id);
    if (error != 0) return error;
    entry->nodeid = number;
    if (number != id) entry->attr_valid = 0;
    return (int)sizeof *entry;
}

/* ---- changes of the mount table ---- */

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
        if (device_of(found[i]) != removed_device) invalidate_names_below(found[i]);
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
    uint64_t parent_dev = device_of(directory);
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
    initial = read_mount_table(table_fd);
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
