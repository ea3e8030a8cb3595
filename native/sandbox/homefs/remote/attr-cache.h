/*
 * Second-level cache in `krg-homefs remote`, between the remote node's kernel and the file server on the home
 * node. Answers repeated requests locally until the home sends an invalidation. A `node` is a FUSE node ID,
 * and a `sequence` numbers the requests sent to the home.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* Allocates the shared state. Call before supervise_worker(). */
void init_attr_cache(void);

/*
 * Rebuilds the cache's index; call at the start of each worker process. `is_restart` means that the previous
 * worker was killed.
 */
void recover_attr_cache(bool is_restart);

/* Result of serve_from_cache(): the request must be sent to the home. */
enum { CACHE_MISS = INT32_MIN };
/*
 * Tries to answer a request locally, writing the reply to `body`. Returns the reply's length, -errno, or
 * CACHE_MISS. On a miss, invalidates the entries that the request will change.
 */
int serve_from_cache(struct fuse_in_header *in, uint64_t sequence, void *body);

/*
 * Caches the contents of a reply from the home, and strips the trailing attributes and file contents, which
 * the kernel does not expect. `sequence` is that of the request `in`, and `next_sequence` is that of the next
 * request. Turns a truncated reply into the error EIO.
 */
void cache_reply(const struct fuse_in_header *in, uint64_t sequence, uint64_t next_sequence,
                 struct fuse_out_header *response);

/*
 * Strips the open file and the contents from the reply to a FUSE_LOOKUP (see LOOKUP_WANTS_OPEN), and keeps
 * both for the FUSE_OPEN and FUSE_READ that follow. Call before cache_reply(), with the kernel's request ID.
 * Returns a handle that the cache cannot keep and that the caller must release at the home, or 0.
 */
uint64_t cache_opened_entry(const struct fuse_in_header *in, uint64_t kernel_unique, uint64_t sequence,
                            struct fuse_out_header *response);

/* Whether the cache can keep the handle of another file. */
bool has_handle_capacity(void);

/* Handles the home's report that a file has changed. */
void invalidate_cached_node(uint64_t node, uint64_t next_sequence);

/*
 * Drops a file that the kernel has forgotten. Returns the shared read-only handle that the caller must
 * release at the home, or 0.
 */
uint64_t evict_cached_node(uint64_t node);
