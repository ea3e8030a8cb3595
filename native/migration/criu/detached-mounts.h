/*
 * Mounts that belong to no mount namespace. A descriptor of such a mount can be given to a less trusted
 * process, because ".." does not lead out of the mount. Both functions need CAP_SYS_ADMIN.
 */
#pragma once
#include <sys/types.h>

/*
 * Creates an empty tmpfs whose root directory has mode 0700 and the given owner. The file system disappears
 * with its last user. A `size_bytes` of 0 means the kernel's default, half of the memory. Returns a
 * close-on-exec O_PATH descriptor, or -1 with errno.
 */
int create_detached_tmpfs(uid_t uid, gid_t gid, unsigned size_bytes);

/* Returns a close-on-exec O_PATH descriptor of a bind mount of the directory `path`, or -1 with errno. */
int open_detached(const char *path);
