/* The cluster's /proc over /dev/fuse: mounted, and served for one user alone. */
#pragma once
/* Mounts it at `directory`, the root of which is this process's user's. Returns the descriptor on which
 * the kernel asks; -1 with errno. */
int mount_fuse_view(const char *directory);

/* Mounts it, served by a krg-procfs of this process's own, which ends with it. Exits with a sentence where
 * that cannot be. */
void mount_private_view(const char *directory);
