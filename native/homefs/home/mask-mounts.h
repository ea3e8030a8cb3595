/* What of the home's files is never served: a mount of nothing lies over it, so the kernel keeps the list. */
#pragma once
#include "homefs/privileges.h"

#include <stdbool.h>
#include <stddef.h>

/* Goes into a mount namespace where /proc, /sys, /dev, /run and these paths are covered, as the user finds
 * them, with the real /proc as working directory. Returns a descriptor of / there, opened with O_PATH; -1
 * with failure(). `empty`: one of a directory where nobody can make anything. */
int mask_files(char *const *paths, size_t count, const struct user *user, int *empty);
