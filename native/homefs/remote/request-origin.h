/*
 * Attributes FUSE requests that change files to a process tree (a set of processes that migrated
 * together). Runs in `krg-homefs remote`. The kernel identifies only a thread, which may be long gone when
 * the home node needs to roll back the tree's file changes.
 */
#pragma once
#include <linux/fuse.h>
#include <stdint.h>

/* Returns the value that replaces the request's PID on the wire (see homefs/protocol.h). Not thread-safe. */
uint32_t request_tree_pid(const struct fuse_in_header *in);
