/*
 * Holds the system calls that would use a named pipe or a Unix socket of the home's files, or lock one of the
 * home's directories, in `krg-homefs remote`, while the home node recalls the process tree
 * (home/special-files.h). A call that creates a mount namespace or changes the root directory is reported as
 * a directory lock.
 *
 * FUSE does not report such a call. The kernel does check the file's permissions first, with a FUSE_GETATTR,
 * bind(2) causes a FUSE_MKNOD, and flock(2) causes a FUSE_GETXATTR through guests/init/flock-hook.h or
 * guests/init/flock-worker.h. This module finds out which call has caused the request, and repeats the
 * request until the home has decided. A thread cannot be frozen while it waits for a reply, or for krg-init's
 * answer to a seccomp notification. When the tree is being frozen, the call therefore fails with WRONG_NODE,
 * which the agent turns into a restart of the call.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* Passes a request to the home. `tree_pid` replaces the request's PID (sandbox/homefs/common/protocol.h). */
typedef void request_forwarder(struct fuse_in_header *in, uint64_t kernel_unique, uint32_t tree_pid);

/* Starts the thread that inspects and repeats the held requests. */
void start_held_calls(request_forwarder *forward);

/* Takes over a new request of the kernel that announces a lock. Returns false for every other request. */
bool hold_directory_lock(const struct fuse_in_header *in);

/* Takes over a new request of the kernel that creates a socket. Returns false for every other request. */
bool hold_request(const struct fuse_in_header *in, uint64_t kernel_unique);

/*
 * Takes over a request of `thread` whose reply names a named pipe or a socket, or is RECALL_PENDING. Returns
 * false for every other reply.
 */
bool hold_after_reply(const struct fuse_in_header *in, uint64_t kernel_unique, uint32_t thread,
                      const struct fuse_out_header *response);
