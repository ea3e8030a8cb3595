/*
 * The view: the only files that a restricted homefs file server can reach. A restricted server serves a
 * sandbox that an untrusted node controls. The server's root directory is a read-only tmpfs (the skeleton),
 * into which `krg-homefs export` (export-command.h) mounts the exports. The kernel therefore enforces the
 * export list: other files have no path, writes outside writable exports fail with EROFS, and links and
 * renames across the boundary of an export fail with EXDEV.
 *
 * A public directory, such as /usr, is a read-only export. The server itself adds one rule for public
 * directories: only world-readable files are served.
 */
#pragma once
#include "lib/privileges.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/mount.h>
#include <sys/stat.h>

/* The locations of the skeleton's file system, and of the view, in the server's mount namespace. */
#define SKELETON_PATH "/proc"
#define VIEW_NAME "view"

/* Marks the mounts of public directories. The second attribute has no effect on a read-only mount. */
enum { PUBLIC_MOUNT_ATTRIBUTES = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NODIRATIME };

/*
 * Creates an empty view and makes the view the root directory. Call as root, after mask_files(), with a
 * single thread. Also starts the broker for the temporary directories
 * (temp-broker.h). Returns an O_PATH descriptor of the view, or -1 after fail().
 */
int enter_view(const struct user *user, const HomefsListen *config);

/* Whether this server has entered a view. */
bool is_server_restricted(void);

/* Whether the file `fd` is in a public directory, but is not readable for every user. */
bool is_private_in_public_directory(int fd, const struct stat *file);

/* Whether the server may register the file `fd` as a FUSE node. */
bool may_serve(int fd, const struct stat *file);

/* Whether the device is that of the skeleton, where a missing name is a file that is not exported. */
bool is_skeleton_device(uint64_t dev);

/* Whether `fd` is on a writable mount. */
bool is_on_writable_mount(int fd);

/* Whether `fd` should replace an older descriptor of the same file, which may predate a writable export. */
bool supersedes_descriptor(int fd);

/*
 * Returns the mode that a request may give to a file. A restricted server creates no setuid or setgid
 * programs, which would give the user's credentials to anybody with an account on the home node. Such a
 * server also lets no other user write a directory, because that user could create the symbolic links that
 * the server refuses (symlink-guard.h). The next three functions close the other ways to grant such access.
 */
mode_t permitted_mode(mode_t mode, bool is_directory);

/*
 * Whether a request may change the mode of the file `fd`. A file capability survives both a chmod and a write
 * through a mapping, so another user with write access could put any program into such a file.
 */
bool may_change_mode(int fd);

/* Whether a request may give a directory the group `gid`, which is -1 for no change. */
bool may_change_group(int directory, gid_t gid);

/*
 * Whether a request may set or remove the extended attribute `name` of the file `fd`. Callers report
 * EOPNOTSUPP, after which cp(1) and tar(1) fall back to chmod(2).
 */
bool may_change_attribute(int fd, const char *name);
