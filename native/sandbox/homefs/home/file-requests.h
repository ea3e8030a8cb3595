/*
 * FUSE handlers that open, read, write and close files, in the homefs file server on the home node. See
 * replies.h for the calling convention.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

/* Returns the subset of the remote process's open(2) flags with which the server opens the file. */
int home_open_flags(uint32_t flags);

/*
 * Creates a handle for `file`, which is the inode `id` opened with `flags`, and chooses how the remote kernel
 * caches the file. `tree_pid` is the process tree that opens the file. Takes over `file`. Returns 0 or
 * -errno.
 */
int fill_open_reply(struct fuse_open_out *out, uint32_t tree_pid, uint32_t id, int file, uint32_t flags);

/* Call once the reply to a successful FUSE_OPEN has its trailing attributes. See OPEN_WANTS_CONTENTS. */
void append_contents(struct request *request);

/*
 * Call once the reply to a FUSE_LOOKUP has its entry. Opens the file if the request has LOOKUP_WANTS_OPEN.
 * Returns the new length of the reply, or 0 if the file was not opened; a FUSE_OPEN then reports any error.
 */
int open_found_file(struct request *request);

int do_open(struct request *request);
int do_read(struct request *request);
int do_write(struct request *request);
int do_close(struct request *request);
int do_release(struct request *request);
int do_fsync(struct request *request);
int do_fallocate(struct request *request);
int do_lseek(struct request *request);
int do_copy(struct request *request);

/*
 * Whether a killed worker process has already written `data` between the offsets `from` and `to`. Searches
 * the whole range, because other processes may have written before and after the data.
 */
bool was_written(int file, uint64_t from, uint64_t to, const void *data, size_t size);
