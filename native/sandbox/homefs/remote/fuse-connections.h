/*
 * The FUSE connections of a sandbox, one for each of the home's file systems (see mounter.h). This module
 * presents the connections to fuse-device.c as a single /dev/fuse. Node IDs are unique across connections,
 * and request IDs are made unique by adding the connection's index.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Call before supervise_worker(). `device` is connection 0, and `mounter` is the socket to the mounter. */
void init_fuse_connections(int device, int mounter);

/* Appends this module's descriptors, at most MAX_CONNECTIONS + 1, to `into`. Returns the new count. */
size_t list_connection_descriptors(int *into, size_t count);

/* Waits for the next request of any connection, like read(2) on /dev/fuse. For a single thread. */
ssize_t read_kernel_request(struct fuse_in_header *in, size_t capacity);

/* Answers a request. Ignores write errors, because the kernel may no longer be waiting for the reply. */
void reply_to_kernel(uint64_t kernel_unique, int error, const void *body, size_t size);

/*
 * If the home's reply to the request `in` names a mount point, has the mounter mount the file system, and
 * answers the kernel afterwards. Returns false for every other reply.
 */
bool reply_after_mounting(const struct fuse_in_header *in, uint64_t kernel_unique,
                          const struct fuse_out_header *response);

/* Tells the mounter if the node that the kernel has forgotten is a stub. */
void release_stub(uint64_t node);

/* Writes a notification to every connection. Returns false if connection 0 rejects the notification. */
bool notify_kernel(const struct fuse_out_header *notification);
