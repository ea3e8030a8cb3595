/*
 * Keeps the requests that take, test or release locks on one file in their order of arrival, in the homefs
 * file server on the home node. The server's threads run all other requests in any order.
 *
 * close(2) does not wait for FUSE_RELEASE, nor for FUSE_FLUSH while the home node is slow or unreachable. If
 * the program's next lock request overtook those requests, the new lock would conflict with the closed file's
 * lock, or the close would release the new lock. A request that waits for a lock delays no other request,
 * because its handler returns immediately (locks.c).
 */
#pragma once
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdint.h>

/* A request's place in the order. Each of the server's threads has one, which bounds the queue. */
struct lock_ticket {
    struct lock_ticket *next;
    uint64_t node;
    bool is_queued;
};

/* Queues the ticket if the request concerns locks. Call in order of arrival. */
void take_lock_ticket(struct lock_ticket *ticket, const struct fuse_in_header *in);

/* Waits until the earlier tickets for the same file have been returned. */
void await_lock_ticket(const struct lock_ticket *ticket);

/* Call after the request's handler has returned. */
void return_lock_ticket(struct lock_ticket *ticket);
