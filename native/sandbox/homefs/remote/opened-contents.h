/*
 * Holds the contents of small files from the reply to their FUSE_OPEN until the kernel reads them, which
 * saves one round trip per file. Part of the cache in `krg-homefs remote`: attr-cache.c decides which
 * contents are valid, and holds its lock during every call. A `node` is a FUSE node ID.
 */
#pragma once
#include <linux/fuse.h>
#include <stddef.h>
#include <stdint.h>

/* Keeps a copy of a whole file for the reads on `handle`. May evict the contents of another file. */
void keep_contents(uint64_t node, uint64_t handle, const void *contents, size_t size);

void drop_contents(uint64_t node);

/* Answers a FUSE_READ, writing to `body`. Returns the number of bytes, or -1 if the home must answer. */
int read_contents(uint64_t node, const struct fuse_read_in *read, void *body);
