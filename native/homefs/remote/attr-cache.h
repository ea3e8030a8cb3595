/* What the home need not be asked: it has said so, and tells when that changes. */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* Before the keeper. */
void init_attr_cache(void);

/* In each worker; `again`: one was killed before. */
void recover_attr_cache(bool is_restart);

/* The answer to a request, into `body`: its length, or the number of an error, below 0; NOT_KNOWN: the home
 * has to be asked. Remembers what the request will change. */
enum { CACHE_MISS = INT32_MIN };
int serve_from_cache(struct fuse_in_header *in, uint64_t sequence, void *body);

/* What an answer of the home teaches, which is then as the kernel wants it; `sequence` is that of its
 * request, `now` that of the next. */
void cache_reply(const struct fuse_in_header *in, uint64_t sequence, uint64_t next_sequence,
                 struct fuse_out_header *response);

/* The home says that this file has changed. */
void invalidate_cached_node(uint64_t node, uint64_t next_sequence);

/* The kernel has forgotten the file. Returns the open file at home that was shared by all who read it; 0:
 * none. */
uint64_t evict_cached_node(uint64_t node);
