/*
 * Keeps the remote kernel's page cache correct after an append, in `krg-homefs remote`.
 *
 * Appends bypass the page cache, where a reader may have left the file's last page, padded with zeros. The
 * append raises the file's size, which exposes those zeros. Before Linux 6.6, such a direct write invalidates
 * no page. Later kernels invalidate before the write, which misses a concurrent read, unless they have commit
 * b359af8275a9 of 2025. The reply to an append therefore waits for an invalidation if the file has been read
 * since the previous append. All other replies are unaffected.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* Remembers the file if the request fills the page cache. Call before the request is answered. */
void note_page_read(const struct fuse_in_header *in);

/*
 * Takes over the reply to the request `in` and returns true, if an invalidation must precede the reply.
 * Never blocks. `kernel_unique` is the kernel's request ID.
 */
bool reply_after_invalidating(const struct fuse_in_header *in, uint64_t kernel_unique,
                              const struct fuse_out_header *response);

/*
 * The thread that writes these invalidations and replies. An invalidation waits for pending reads, so the
 * thread that receives replies cannot write it. Nor can the thread for the home's invalidations: that thread
 * can wait for a directory's lock, whose holder waits in unlink(2) for the appender's inode lock.
 */
void *write_append_replies(void *unused);
