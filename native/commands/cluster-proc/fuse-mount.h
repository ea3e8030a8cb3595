/*
 * Mounts the cluster-wide /proc as a FUSE file system. krg-procfs uses this module for the node's shared
 * mount. krg-proc-view uses it for a non-root user, who gets a private mount with a dedicated krg-procfs
 * server.
 */
#pragma once
/*
 * Mounts the file system read-only at `directory`, owned by the caller's effective user. Returns the
 * /dev/fuse descriptor from which the server must read the kernel's requests, or -1 with errno.
 */
int mount_fuse_view(const char *directory);

/*
 * Starts a krg-procfs child for a private mount, and returns the socket for mount_private_view(). Call before
 * entering new namespaces, because the agent shows no processes to a caller in foreign namespaces. The child
 * is killed when the calling process exits. On failure, prints an error and exits.
 */
int start_private_server(void);

/* Mounts the file system at `directory` and hands it to `server`. On failure, prints an error and exits. */
void mount_private_view(const char *directory, int server);
