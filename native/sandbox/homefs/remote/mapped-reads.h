/*
 * Recognizes the page faults of shared writable mappings among the FUSE requests, in `krg-homefs remote`. The
 * file server on the home node lets only one node at a time use such a mapping (home/mapped-files.h).
 */
#pragma once
#include <linux/fuse.h>
#include <stdint.h>

/* Allocates the shared state. Call before supervise_worker(). */
void init_mapped_reads(void);

/* Sets READ_FOR_MAPPING in a FUSE_READ of a process that has a shared writable mapping of the file. */
void mark_mapped_read(struct fuse_in_header *in);

/*
 * Call with each reply of the home, before cache_reply(). `thread` has made the request `in`. Records the
 * files that are opened with O_RDWR, and tells the process about a conflict, for which the kernel has only
 * SIGBUS or a delayed error.
 */
void inspect_mapping_reply(const struct fuse_in_header *in, uint32_t thread,
                           const struct fuse_out_header *response);
