/*
 * The user namespace of a mapped user's sandbox. Inside the namespace, the user has the IDs of the home node.
 * Outside, the user has IDs that no account of this node has. See docs/design/mapped-users.md.
 *
 * Root is mapped to itself, so a capability in the namespace is as dangerous as a capability outside.
 */
#pragma once
#include <stdbool.h>

/*
 * Creates the namespace. The maps have the format of /proc/PID/uid_map. Call as root. Returns false after
 * fail().
 */
bool create_user_namespace(const char *uid_map, const char *gid_map);

/* Returns the descriptor of the namespace, or -1 if the sandbox has no user namespace. */
int user_namespace_fd(void);

/*
 * Creates a FUSE file system that belongs to the namespace, so that the kernel translates the IDs in all
 * requests and replies. The kernel accepts only a device from reopen_fuse_device().
 *
 * @param options as for make_mount(); the IDs are those inside the namespace
 * @returns a descriptor for mount_context() (sandbox/homefs/common/mounts.h), or -1 with errno
 */
int create_mapped_fuse(const char *const *options);

/*
 * Replaces `device`, an open /dev/fuse, with a descriptor that was opened in the namespace. `proc` is this
 * node's /proc. Returns false with errno.
 */
bool reopen_fuse_device(int proc, int device);
