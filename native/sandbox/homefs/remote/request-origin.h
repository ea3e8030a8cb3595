/*
 * Attributes FUSE requests that change files to a process tree (a set of processes that migrated
 * together). Runs in `krg-homefs remote`. The kernel identifies only a thread, which may be long gone when
 * the home node needs to roll back the tree's file changes.
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* Returns the value that replaces the request's PID on the wire (see sandbox/homefs/common/protocol.h). Not
 * thread-safe. */
uint32_t request_tree_pid(const struct fuse_in_header *in);

/* Returns the thread's tree, possibly with ORPHAN_BIT, or NO_TREE or UNKNOWN_TREE. */
uint32_t find_tree_pid(uint32_t thread);

/*
 * Whether a request truncates a file without opening the file for writing, for a thread that may be in a
 * Landlock domain. The kernel checks the domain's right to truncate only after the reply. An unprivileged
 * thread needs no_new_privs to enter a domain. Not thread-safe.
 */
bool is_unchecked_truncation(const struct fuse_in_header *in);

/*
 * Whether a thread is gone or has SIGKILL pending. Even a killed thread cannot exit before its FUSE request
 * gets a reply.
 */
bool is_thread_killed(uint32_t pid);

/* Whether the thread is gone, or is exiting and will never return to its program. */
bool is_thread_exiting(uint32_t pid);
