/*
 * Builds the mount namespace of the homefs file server on the home node. Paths that must never be served to a
 * remote node are covered with empty mounts, so that the kernel enforces the restriction.
 */
#pragma once
#include "base/privileges/privileges.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Enters a new mount namespace in which /proc, /sys, /dev (except /dev/shm), /run (except run-paths.h) and
 * `paths` are masked. `paths` are resolved with the user's credentials. The working directory becomes the
 * real /proc. Returns an O_PATH descriptor of the namespace's /, or -1 with the reason in failure(). `*empty`
 * receives a descriptor of an empty, read-only directory.
 */
int mask_files(char *const *paths, size_t count, const struct user *user, int *empty);

/* Whether `dev` is the st_dev of the mask of /proc, /sys, /dev or /run. */
bool is_node_local_mask(uint64_t dev);

/* Decodes the octal escapes of mountinfo in place; for example, \040 is a space. */
void unescape_mount_path(char *text);
