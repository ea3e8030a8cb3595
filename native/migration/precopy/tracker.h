/*
 * Write tracking for krg-precopy, to find the pages that a running process modifies. The tracker is a
 * userfaultfd of the process in WP_ASYNC mode: the kernel removes a page's write protection on the first
 * write, and PAGEMAP_SCAN reports such pages (Linux 6.7). Tracking ends when the descriptor is closed.
 */
#pragma once
#include "base/process/process-handle.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * Makes thread `tid` of the process create a tracker. `asleep_ms` is how long the thread has been in its
 * current system call; an interrupted epoll wait restarts with that much less timeout. The process keeps no
 * extra descriptor, and is not harmed if the caller is killed during this function.
 *
 * @param memory receives /proc/PID/mem of the tracked address space, which the process's user may read
 * @returns the userfaultfd, or -1 with the reason in failure()
 */
int tracker_open(struct process_ref ref, pid_t tid, long asleep_ms, int *memory);

/* Returns true if the kernel supports write tracking. Otherwise the reason is in failure(). */
bool tracker_check(void);

/* Starts tracking a mapping that is not tracked yet. Returns false on failure. */
bool tracker_watch(int tracker, uint64_t start, uint64_t end);

/*
 * Stops tracking a range. Errors are ignored: if the mappings have changed in the meantime, their tracking
 * ends when the descriptor is closed.
 */
void tracker_unwatch(int tracker, uint64_t start, uint64_t end);
