/*
 * Keeps the homefs file server from making umount(2) fail on the home node. The server's mounts receive the
 * node's mount events, and the kernel refuses to unmount a file system while any such copy of the mount is in
 * use. The server keeps descriptors of all files that the remote node has cached.
 *
 * Before the server enters a mount, a helper process therefore covers the mount with a clone: the shield. The
 * kernel ignores the use of a shield. When the node unmounts the file system, the helper detaches the shield.
 */
#pragma once
#include <stdbool.h>

/* Forks the helper. Call as root, with a single thread, after mask_files(). Returns false with errno. */
bool start_shield_helper(void);

/* Returns the socket to the helper, or -1. */
int shield_helper_descriptor(void);

/*
 * Shields the mount whose root is `fd`, unless the mount is a shield. The caller must then look up the mount
 * point again. After a failure, the mount is still usable, but busy.
 */
void shield_mount(int fd);
