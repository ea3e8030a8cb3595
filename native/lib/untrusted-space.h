/*
 * How far an untrusted node's data may fill a file system of the home node. Files outlive the process that
 * has written them, and one node can have many guests. The rule therefore counts nobody's writes, and depends
 * only on the state of the file system:
 *
 *   - A file system in memory (tmpfs) grows only until a quarter of its blocks or inodes are in use. A file
 *     system in memory without such limits does not grow at all.
 *   - Any other file system keeps the margin of disk-margin.h.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/statfs.h>

bool is_in_memory(const struct statfs *system);

/* Reduces the free blocks and inodes of a file system in memory to those that untrusted data may take. */
void limit_to_untrusted_share(struct statfs *system);

/* Whether the file system of `fd` may grow by an inode and by `added_bytes`. Otherwise sets errno to ENOSPC.
 */
bool has_untrusted_space(int fd, uint64_t added_bytes);
