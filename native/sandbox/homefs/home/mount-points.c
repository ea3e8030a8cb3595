/* Mount points in the homefs file server on the home node. See mount-points.h. */
#include "sandbox/homefs/home/mount-points.h"

#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/mask-mounts.h"
#include "sandbox/homefs/home/mount-shields.h"
#include "sandbox/homefs/home/mount-table.h"
#include "sandbox/homefs/home/proc-path.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static const int PATH_FLAGS = O_PATH | O_NOFOLLOW | O_CLOEXEC;
enum { ENTER_ATTEMPTS = 3 };

static bool has_type(int fd, long magic) {
    struct statfs system;
    return fstatfs(fd, &system) == 0 && system.f_type == magic;
}

/* Whether a listing must leave a directory to a later lookup. Directories in autofs trigger automounts. */
static bool needs_lookup(int fd, uint32_t directory, const struct statx *file) {
    return (file->stx_attributes & (STATX_ATTR_MOUNT_ROOT | STATX_ATTR_AUTOMOUNT)) != 0 ||
           (S_ISDIR(file->stx_mode) &&
            (makedev(file->stx_dev_major, file->stx_dev_minor) != device_of_node(directory) ||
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

static struct mount_table initial;

void note_initial_mounts(int table_fd) {
    initial = read_mount_table(table_fd);
}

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
    uint64_t dev = device_of_node(out->entry.nodeid), parent_dev = device_of_node(directory);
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
