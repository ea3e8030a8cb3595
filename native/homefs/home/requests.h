/* What the kernel of the host asks of the home's files. Each of these does one request, and returns how many
 * bytes it has put into the answer's body, or the number of an error, below 0. */
#pragma once
#include "homefs/home/replies.h"

/* Does a request that was begun, and answers it. */
void dispatch_request(struct request *request);

/* The host was given up: no other is done, and those that were begun are, when this returns. */
void fence_requests(void);

/* What answers later itself. */
enum { REPLY_DEFERRED = INT32_MIN };

/* name-requests.c */
int do_lookup(struct request *request);
int do_symlink(struct request *request);
int do_mknod(struct request *request);
int do_mkdir(struct request *request);
int do_link(struct request *request);
int do_unlink(struct request *request);
int do_rename(struct request *request);
int do_create(struct request *request);

/* attribute-requests.c */
int do_getattr(struct request *request);
int do_setattr(struct request *request);
int do_readlink(struct request *request);
int do_access(struct request *request);
int do_statfs(struct request *request);
int do_setxattr(struct request *request);
int do_getxattr(struct request *request);
int do_removexattr(struct request *request);

/* file-requests.c */

/* What of the flags of open(2) counts at home. */
int home_open_flags(uint32_t flags);

/* Takes over `file`, this node opened with these flags. Returns 0 or an error, below 0. */
int fill_open_reply(struct fuse_open_out *out, uint32_t tree_pid, uint32_t id, int file, uint32_t flags);

int do_open(struct request *request);
int do_read(struct request *request);
int do_write(struct request *request);
int do_release(struct request *request);
int do_fsync(struct request *request);
int do_fallocate(struct request *request);
int do_lseek(struct request *request);
int do_copy(struct request *request);

/* directory-requests.c */
int do_readdir(struct request *request);

/* locks.c */
int do_getlk(struct request *request);
int do_setlk(struct request *request);
int do_flush(struct request *request);
int do_interrupt(struct request *request);
