/*
 * Wrappers for the descriptor-based mount API, used by both ends of krg-homefs. Creating and attaching mounts
 * by descriptor ensures that a symbolic link cannot redirect a mount.
 */
#pragma once
#include <stdbool.h>

/*
 * Creates a new file system as a detached mount. `options` alternates keys and values, and ends with NULL.
 * `attributes` are MOUNT_ATTR_* flags. Returns the mount's descriptor, or -1 with errno.
 */
int make_mount(const char *type, unsigned attributes, const char *const *options);

/* The first half of make_mount(). Returns the descriptor of a file system context, or -1 with errno. */
int create_file_system(const char *type, const char *const *options);

/* The second half of make_mount(). Closes `context`, and keeps errno if `context` is -1. */
int mount_context(int context, unsigned attributes);

/*
 * Creates a detached bind mount of `path`, including submounts if `recursive`. An empty `path` means the
 * file `directory` itself. Returns the mount's descriptor, or -1 with errno.
 */
int clone_mount(int directory, const char *path, bool recursive);

/* Sets MOUNT_ATTR_* flags on a mount, and on its submounts if `recursive`. */
bool restrict_mount(int mount, unsigned long long attributes, bool recursive);

/*
 * Opens `path`, relative to `directory`, with O_PATH and without following links. Returns -1 with errno on
 * failure.
 */
int open_mount_point(int directory, const char *path);

/* Like open_mount_point(), but opens the link itself if the last component of `path` is a symbolic link. */
int open_mount_point_or_link(int directory, const char *path);

/* Like open_mount_point(), but fails with EAGAIN instead of asking a file system, which might not answer. */
int open_cached_path(const char *path);

/* Drops the unused dentries of the file system whose mount has the root `mount`. */
bool drop_unused_dentries(int mount);

/* Attaches a detached mount to `mount_point`, and closes both descriptors. Returns false with errno. */
bool attach_mount(int mount, int mount_point);
