/* Names and attributes of files as the kernel of the host wants them, with how long it may believe them. */
#pragma once
#include <linux/fuse.h>
#include <stdint.h>
#include <sys/stat.h>

/* The entry of a file that was found; takes over the O_PATH descriptor `fd`. Returns 0 or an error, below 0.
 */
int make_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name);

/* The entry of that name in a directory, open as `fd`; node 0 if there is none. Returns 0 or an error. */
int find_entry(struct fuse_entry_out *entry, int fd, uint32_t directory, const char *name);

/* Of a node that is open as `fd`. Returns 0 or an error. */
int make_attributes(struct fuse_attr_out *out, int fd, uint32_t id);

/* The number of a file there: its own, for programs remember it over a move, but for directories of other
 * file systems, since all are one there, and a directory below itself would be a loop. */
uint64_t exported_inode_number(uint64_t dev, uint64_t ino, uint32_t type);
