/*
 * Builds FUSE entries and attributes in the homefs file server on the home node, and decides how long the
 * remote node's kernel may cache them. The timeout depends on whether fanotify watches the file (see
 * cache-invalidation.h).
 */
#include "sandbox/homefs/home/entries.h"

#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/invalidations.h"
#include "sandbox/homefs/home/mount-points.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/watches.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/* For watched files, whose changes are announced by invalidations. */
static const uint64_t LONG_TTL_S = 3600;
/*
 * For two cases in which changes can go unnoticed. A file with several hard links may be changed through an
 * unwatched directory. A directory or its parent may be unwatched because the user can search but not read
 * that directory, as is common for the parents of home directories.
 */
static const uint64_t SHORT_TTL_S = 1;

static void fill_attributes(struct fuse_attr *attributes, const struct stat *file) {
    *attributes = (struct fuse_attr){
        .ino = file->st_ino,
        .size = (uint64_t)file->st_size,
        .blocks = (uint64_t)file->st_blocks,
        .atime = (uint64_t)file->st_atim.tv_sec,
        .mtime = (uint64_t)file->st_mtim.tv_sec,
        .ctime = (uint64_t)file->st_ctim.tv_sec,
        .atimensec = (uint32_t)file->st_atim.tv_nsec,
        .mtimensec = (uint32_t)file->st_mtim.tv_nsec,
        .ctimensec = (uint32_t)file->st_ctim.tv_nsec,
        .mode = file->st_mode,
        .nlink = (uint32_t)file->st_nlink,
        .uid = file->st_uid,
        .gid = file->st_gid,
        .rdev = (uint32_t)file->st_rdev,
        .blksize = (uint32_t)file->st_blksize,
    };
}

/* The user's own programs must never wait for a timeout to see each other's changes. */
static uint64_t short_ttl_s(uint32_t directory) {
    return may_miss_user_changes(directory) ? 0 : SHORT_TTL_S;
}

/*
 * Returns the cache timeout for a file's attributes. A directory's attributes change with its contents, so
 * the directory itself must be watched. Changes to other files are reported through the parent's watch.
 */
static uint64_t attr_ttl_s(const struct stat *file, uint32_t id, uint32_t directory) {
    if (S_ISDIR(file->st_mode))
        return is_watched(id) && (id == FUSE_ROOT_ID || is_watched(directory)) ? LONG_TTL_S : short_ttl_s(id);
    /* The permission check is the only sign that a process opens such a file; see special-files.h. */
    if (S_ISFIFO(file->st_mode) || S_ISSOCK(file->st_mode) || !is_watched(directory)) return 0;
    return file->st_nlink > 1 && !is_watched(id) ? SHORT_TTL_S : LONG_TTL_S;
}

static int check_file(int fd, struct stat *file, uint32_t directory, const char *name) {
    uint64_t dev, ino;
    identify_node(directory, &dev, &ino);
    if (fstat(fd, file) != 0) return -errno;
    return is_hidden(dev, ino, name, file->st_dev) ? -EACCES : 0;
}

/*
 * Watches directories, and files with several hard links. Called repeatedly, because a directory may have
 * become readable, or a file may have gained a link. Refreshes `file` after adding a watch, so that no change
 * is missed in between.
 */
static void ensure_watched(uint32_t id, struct stat *file) {
    bool wanted = (S_ISDIR(file->st_mode) || file->st_nlink > 1) && !has_watch(id);
    int fd = wanted ? pin_node(id) : -1;
    if (fd < 0) return;
    watch_node(id, fd);
    fstat(fd, file);
    unpin_node(id);
}

int make_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name) {
    struct stat file;
    char unused;
    memset(entry, 0, sizeof *entry);
    int error = check_file(fd, &file, directory, name);
    if (error != 0) {
        close(fd);
        return error;
    }
    /* Most files have no extended attributes, and ls queries every file. Flagging this saves round trips. */
    bool has_no_xattrs = !S_ISLNK(file.st_mode) && listxattr(proc_path(fd), &unused, 0) == 0;
    uint32_t id = add_node(fd, &file, directory, name);
    if (id == 0) return -ENFILE;
    ensure_watched(id, &file);
    entry->nodeid = id;
    entry->generation = generation_of_node(id);
    fill_attributes(&entry->attr, &file);
    if (has_no_xattrs) entry->attr.flags |= ATTR_NO_XATTRS;
    entry->entry_valid = is_watched(directory)   ? LONG_TTL_S
                         : S_ISDIR(file.st_mode) ? short_ttl_s(directory)
                                                 : 0;
    entry->attr_valid = attr_ttl_s(&file, id, directory);
    return 0;
}

int find_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name,
               bool is_for_listing) {
    int found = open_child(fd, directory, name, is_for_listing);
    if (found >= 0) return make_entry(entry, found, directory, name);
    if (found != -ENOENT) return found;
    memset(entry, 0, sizeof *entry);
    entry->entry_valid = track_negative_entry(directory, name) ? LONG_TTL_S : 0;
    return 0;
}

int make_uncached_entry(struct fuse_entry_out *entry, uint32_t id) {
    struct fuse_attr_out attributes;
    int fd = pin_node(id);
    if (fd < 0) return fd;
    int error = make_attributes(&attributes, fd, id);
    if (error == 0) {
        retain_node(id);
        *entry = (struct fuse_entry_out){.nodeid = id,
                                         .generation = generation_of_node(id),
                                         .attr_valid = attributes.attr_valid,
                                         .attr = attributes.attr};
    }
    unpin_node(id);
    return error;
}

int make_stale_entry(struct fuse_entry_out *entry, uint32_t type, uint32_t directory) {
    uint32_t id = add_stale_node(type, directory);
    if (id == 0) return -ENFILE;
    *entry = (struct fuse_entry_out){
        .nodeid = id, .generation = generation_of_node(id), .attr = {.mode = type, .nlink = 1}};
    return 0;
}

int make_attributes(struct fuse_attr_out *out, int fd, uint32_t id) {
    struct stat file;
    if (fstat(fd, &file) != 0) return -errno;
    ensure_watched(id, &file);
    *out = (struct fuse_attr_out){.attr_valid = attr_ttl_s(&file, id, parent_of_node(id))};
    fill_attributes(&out->attr, &file);
    return 0;
}
