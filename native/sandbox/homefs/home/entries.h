/*
 * Builds FUSE entries and attributes in the homefs file server on the home node, including the timeouts for
 * which the remote node's kernel may cache them. Every `id` and `directory` is a FUSE node ID.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/*
 * Fills in the entry for a file found as `name` in `directory`. Takes over the O_PATH descriptor `fd`.
 * Returns 0 or -errno.
 */
int make_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name);

/*
 * Looks up `name` in the directory that is open as `fd`. If the name does not exist, the result is a negative
 * entry with node ID 0. See open_child() in mount-points.h for `is_for_listing`. Returns 0 or -errno.
 */
int find_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name,
               bool is_for_listing);

/* Fills in an entry for the known inode `id`, whose name the kernel must not cache. Returns 0 or -errno. */
int make_uncached_entry(struct fuse_entry_out *entry, uint32_t id);

/*
 * Fills in an entry for a file of the type `type` (the S_IFMT bits) that is no longer in `directory`. The
 * entry has already expired, so the kernel looks the name up again before any use. Returns 0 or -errno.
 */
int make_stale_entry(struct fuse_entry_out *entry, uint32_t type, uint32_t directory);

/* Fills in the attributes of the inode `id`, which is open as `fd`. Returns 0 or -errno. */
int make_attributes(struct fuse_attr_out *out, int fd, uint32_t id);
