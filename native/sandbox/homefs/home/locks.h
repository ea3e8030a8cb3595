/*
 * File locks of remote processes, in the homefs file server on the home node. Each lock owner has its own
 * open file description here. The home's kernel therefore arbitrates among remote processes, and between
 * remote and local processes.
 */
#pragma once
#include "base/agent/frames.h"
#include "sandbox/common/lock-copies.h"
#include "sandbox/homefs/home/replies.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Like send_reply(), for a request for which is_lock_request() is true. First sends the invalidations for all
 * earlier changes, so that the lock's new holder sees the previous holder's writes.
 */
void send_lock_reply(struct request *request, int result);

/* Starts the thread that retries blocked lock requests. */
void start_lock_retries(void);

/* Makes that thread retry now. Call when a migration has committed. */
void wake_lock_retries(void);

/* Call after opening a file with O_RDWR for the tree `tree_pid`, and after closing such a handle. */
void note_mappable_open(uint64_t node, uint32_t tree_pid);
void note_mappable_close(uint64_t node);

/* Call after a writeback of mapped pages; see has_unclaimed_mapping(). */
void note_mapped_write(uint64_t node);

/* Waits until the sandbox owns a file that a process has mapped (mapped-files.h). Returns 0 or -errno. */
int await_mapped_file(uint64_t node);

/*
 * Call when a file handle is closed. Releases all locks of the owners that locked through the handle last.
 * The FUSE lock owner cannot identify these locks, because a new open may have the same owner ID by then.
 */
void drop_handle_locks(uint64_t handle);

/* Releases every lock and cancels every waiting request, after the server has been fenced. */
void drop_all_locks(void);

/*
 * Drops the locks of a process whose migration to the remote node failed, or that has migrated home and holds
 * its locks there again.
 */
void drop_process_locks(uint32_t pid, bool has_returned_home);

/* Writes an encoded HeldLocks message with as many locks as fit, and returns its length. */
size_t describe_locks(unsigned char *into, size_t capacity);

/*
 * Call when krg-locks, the helper that holds the locks that a process took before leaving home, offers the
 * socket `fd` for a process and file. Returns true, and takes over `fd`, if an owner was waiting for this
 * handover.
 */
bool adopt_process_locks(const struct lock_copy *lock, int fd);

/*
 * Returns a duplicate of the descriptor that holds the locks of owner `number`, and fills in their kind and
 * file in `lock`. Returns -1 if there is no such owner. A request for a cover (shadow-locks.h) with PID 0
 * means that the file's users migrate home, and makes the sandbox give up the file.
 */
int copy_lock(uint32_t number, struct lock_copy *lock);

/* Handles FRAME_DEADLOCK_PROBE (deadlock-probes.h). */
void handle_deadlock_probe(const struct frame *frame);

/* FUSE handlers. See replies.h for the calling convention. */
int do_getlk(struct request *request);
int do_setlk(struct request *request);
int do_flush(struct request *request);
int do_interrupt(struct request *request);
