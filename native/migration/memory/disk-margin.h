/*
 * The free space that root leaves when it stores a process's memory or images. A user
 * chooses the amount of that data, and the file system is usually the node's whole /run, which the agent
 * needs for its records. hasFreeSpaceMargin in agent/platform/daemon/private-directory.ts applies the same
 * rule.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Returns whether the file system of `file` keeps a margin of free space and inodes after `added_bytes` more
 * bytes. Otherwise sets errno to ENOSPC. Call before each write. Needs the system call fstatfs(2).
 */
bool has_disk_margin(int file, uint64_t added_bytes);
