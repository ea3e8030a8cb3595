/*
 * The space that a restricted homefs file server leaves free, so that an untrusted node can fill neither the
 * home node's memory nor its disks. lib/untrusted-space.h has the rule. An unrestricted server has no such
 * limits. The functions that return bool set errno to ENOSPC on refusal.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/statfs.h>

/*
 * The most that one system call may add. Concurrent requests pass their checks together, so each can exceed
 * the limit by this amount.
 */
enum { MAX_GROWTH_STEP_BYTES = 4 << 20 };

/* Like fstatfs(2), but the free space of a file system in memory excludes what this server may not use. */
int stat_usable_space(int fd, struct statfs *system);

/* Whether the file system of `fd` may grow by an inode and by `added_bytes`. */
bool has_space(int fd, uint64_t added_bytes);

/* Whether a write of `size` bytes at `offset` fits, or replaces data in place. Moves the file offset. */
bool has_space_for_write(int file, uint64_t offset, uint64_t size);

/* Whether the file `fd` may get an extended attribute with a value of `size` bytes. */
bool has_space_for_attribute(int fd, uint64_t size);

/* Like fallocate(2). After a failure, a part of the range may be allocated, as on ext4. */
int allocate_range(int file, int mode, uint64_t offset, uint64_t length);
