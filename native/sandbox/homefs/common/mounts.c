/*
 * Wrappers for the descriptor-based mount API, used by both ends of krg-homefs. Creating and attaching mounts
 * by descriptor ensures that a symbolic link cannot redirect a mount.
 */
#include "sandbox/homefs/common/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stddef.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

/* glibc wraps these system calls only from version 2.36, and the package must run with 2.35. */
#define fsopen(...) (int)syscall(SYS_fsopen, __VA_ARGS__)
#define fsconfig(...) (int)syscall(SYS_fsconfig, __VA_ARGS__)
#define fspick(...) (int)syscall(SYS_fspick, __VA_ARGS__)
#define fsmount(...) (int)syscall(SYS_fsmount, __VA_ARGS__)
#define mount_setattr(...) (int)syscall(SYS_mount_setattr, __VA_ARGS__)
#define move_mount(...) (int)syscall(SYS_move_mount, __VA_ARGS__)
#define open_tree(...) (int)syscall(SYS_open_tree, __VA_ARGS__)

enum { RECURSIVE = 0x8000 /* AT_RECURSIVE */ };

static int close_failed(int fd) {
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

int create_file_system(const char *type, const char *const *options) {
    int context = fsopen(type, FSOPEN_CLOEXEC);
    if (context < 0) return -1;
    for (; options != NULL && *options != NULL; options += 2)
        if (fsconfig(context, FSCONFIG_SET_STRING, options[0], options[1], 0) != 0)
            return close_failed(context);
    if (fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) != 0) return close_failed(context);
    return context;
}

int mount_context(int context, unsigned attributes) {
    if (context < 0) return -1;
    int mount = fsmount(context, FSMOUNT_CLOEXEC, attributes);
    if (mount < 0) return close_failed(context);
    close(context);
    return mount;
}

int make_mount(const char *type, unsigned attributes, const char *const *options) {
    return mount_context(create_file_system(type, options), attributes);
}

int clone_mount(int directory, const char *path, bool recursive) {
    unsigned flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH | (recursive ? RECURSIVE : 0);
    return open_tree(directory, path, flags);
}

bool restrict_mount(int mount, unsigned long long attributes, bool recursive) {
    struct mount_attr change = {.attr_set = attributes};
    return mount_setattr(mount, "", AT_EMPTY_PATH | (recursive ? RECURSIVE : 0), &change, sizeof change) == 0;
}

static int open_without_links(int directory, const char *path, unsigned flags, unsigned resolve) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC | flags,
                           .resolve = resolve | RESOLVE_NO_SYMLINKS | RESOLVE_NO_MAGICLINKS};
    return (int)syscall(SYS_openat2, directory, path, &how, sizeof how);
}

int open_mount_point(int directory, const char *path) {
    return open_without_links(directory, path, 0, 0);
}

int open_mount_point_or_link(int directory, const char *path) {
    return open_without_links(directory, path, O_NOFOLLOW, 0);
}

int open_cached_path(const char *path) {
    return open_without_links(AT_FDCWD, path, 0, RESOLVE_CACHED);
}

/* The kernel does that for every reconfiguration, even one that changes nothing. */
bool drop_unused_dentries(int mount) {
    int context = fspick(mount, "", FSPICK_CLOEXEC | FSPICK_EMPTY_PATH);
    if (context < 0) return false;
    bool done = fsconfig(context, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0) == 0;
    close(context);
    return done;
}

bool attach_mount(int mount, int mount_point) {
    bool done =
        move_mount(mount, "", mount_point, "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) == 0;
    int error = errno;
    close(mount);
    close(mount_point);
    errno = error;
    return done;
}
