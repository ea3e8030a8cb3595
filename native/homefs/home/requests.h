/*
 * FUSE request handlers of the homefs file server, which serves the home node's files to a remote node's
 * kernel. Each do_* function executes one request and returns the number of bytes that it wrote to the
 * reply's body, or -errno.
 */
#pragma once
#include "homefs/home/replies.h"

/* Executes a request that begin_request() has accepted, and sends the reply. */
void dispatch_request(struct request *request);

/*
 * Fences the server after the remote node was declared failed. Waits for the running requests; all later
 * requests fail with EIO.
 */
void fence_requests(void);

/* Result of a handler that sends its own reply later. */
enum { REPLY_DEFERRED = INT32_MIN };

/* Defined in name-requests.c. */
int do_lookup(struct request *request);
int do_symlink(struct request *request);
int do_mknod(struct request *request);
int do_mkdir(struct request *request);
int do_link(struct request *request);
int do_unlink(struct request *request);
int do_rename(struct request *request);
int do_create(struct request *request);

/* Defined in attribute-requests.c. */
int do_getattr(struct request *request);
int do_setattr(struct request *request);
int do_readlink(struct request *request);
int do_access(struct request *request);
int do_statfs(struct request *request);
int do_setxattr(struct request *request);
int do_getxattr(struct request *request);
int do_removexattr(struct request *request);

/* Defined in file-requests.c. */

/* Returns the subset of the remote process's open(2) flags with which the server opens the file. */
int home_open_flags(uint32_t flags);

/*
 * Creates a handle for `file`, which is the inode `id` opened with `flags`, and chooses the cache mode. Takes
 * over `file`. Returns 0 or -errno.
 */
int fill_open_reply(struct fuse_open_out *out, uint32_t tree_pid, uint32_t id, int file, uint32_t flags);

int do_open(struct request *request);
int do_read(struct request *request);
int do_write(struct request *request);
int do_release(struct request *request);
int do_fsync(struct request *request);
int do_fallocate(struct request *request);
int do_lseek(struct request *request);
int do_copy(struct request *request);

/* Defined in directory-requests.c. */
int do_readdir(struct request *request);

/* Defined in locks.c. */
int do_getlk(struct request *request);
int do_setlk(struct request *request);
int do_flush(struct request *request);
int do_interrupt(struct request *request);
