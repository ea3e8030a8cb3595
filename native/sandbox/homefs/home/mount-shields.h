/*
 * Keeps the homefs file server from making umount(2) fail on the home node. The server's mounts receive the
 * node's mount events, and the kernel refuses to unmount a file system while any such copy of the mount is in
 * use. The server keeps descriptors of all files that the remote node has cached.
 *
 * Before the server enters a mount, a helper process therefore covers the mount with a clone: the shield. The
 * kernel ignores the use of a shield. When the node unmounts the file system, the helper detaches the shield.
 *
 * Such an unmount is lazy: umount(2) returns before the file system is flushed. A mount therefore stays busy
 * while a guest has a file open for writing, and removable media get no shield.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/*
 * Forks the helper. Call as root, with a single thread, after mask_files(). Takes over `root`, the / of the
 * node's own mount namespace. Returns false with errno.
 */
bool start_shield_helper(int root);

/* Returns the socket to the helper, or -1 without a helper. */
int shield_helper_descriptor(void);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_shield_descriptors(int *into, size_t count);

/*
 * Shields the mount whose root is `fd`, unless the mount is a shield or a removable medium. The caller must
 * then look up the mount point again. After a failure, the mount is still usable, but busy.
 */
void shield_mount(int fd);

/*
 * Returns a descriptor that keeps the node's own mount of the open file `fd` busy. Returns -1 if the file is
 * read-only, is on the root mount, or is on a mount that the node no longer has.
 */
int keep_mount_busy(int fd);
