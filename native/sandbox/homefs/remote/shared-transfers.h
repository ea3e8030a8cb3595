/*
 * Tells the file server which reads and writes of a shared file use the file's offset (home/shared-files.h).
 * Runs in `krg-homefs remote`. FUSE sends the same request for read(2) and pread(2), so the thread's system
 * call decides.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>

/* Allocates the table of shared handles in shared memory. Call before supervise_worker(). */
void init_shared_transfers(void);

/* Sets the TRANSFER_* flags of a read or write, and notes the handles that become shared. */
void mark_shared_transfer(struct fuse_in_header *in);

/* Whether the request is a copy_file_range(2) of a shared file, which the kernel must do with reads and
 * writes. */
bool copies_shared_file(const struct fuse_in_header *in);
