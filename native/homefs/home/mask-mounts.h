/*
 * Builds the mount namespace of the homefs file server on the home node. Paths that must never be served to a
 * remote node are covered with empty mounts, so that the kernel enforces the restriction.
 */
#pragma once
#include "lib/privileges.h"

#include <stdbool.h>
#include <stddef.h>

/*
 * Enters a new mount namespace in which /proc, /sys, /dev (except /dev/shm), /run and `paths` are masked.
 * `paths` are resolved with the user's credentials. The working directory becomes the real /proc. Returns an
 * O_PATH descriptor of the namespace's /, or -1 with the reason in failure(). `*empty` receives a descriptor
 * of an empty, read-only directory.
 */
int mask_files(char *const *paths, size_t count, const struct user *user, int *empty);
