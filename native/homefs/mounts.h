/* Mounts that are made and put in place by descriptor, so that no name leads them elsewhere. */
#pragma once
#include <stdbool.h>

/* A new file system that is mounted nowhere yet; `options` are keys and values, then NULL. `attributes`:
 * MOUNT_ATTR_*. Returns -1 with errno. */
int make_mount(const char *type, unsigned attributes, const char *const *options);

/* A copy of what is mounted there, likewise; `whole`: with all that is mounted below. */
int clone_mount(int directory, const char *path, bool recursive);

/* Adds attributes; `whole`: below, too. */
bool restrict_mount(int mount, unsigned long long attributes, bool recursive);

/* Opens a path below `directory` with O_PATH; not through links. Returns -1 with errno. */
int open_mount_point(int directory, const char *path);

/* Mounts on what is open there, and closes both. */
bool attach_mount(int mount, int mount_point);
