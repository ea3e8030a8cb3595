/* The kernel's side of the mount: its requests are kept until they are answered, whatever breaks. */
#pragma once
#include "homefs/tls-link.h"

#include <linux/fuse.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Before the keeper; `device`: /dev/fuse, mounted. */
void init_fuse_device(int device);

/* In each worker: reads what the kernel asks, and sends it home. `again`: the kernel shall ask again what a
 * killed one had heard. */
void start_fuse_threads(bool is_restart);

/* There is a connection, over which all that is not answered is asked again; NULL: there is none any more. */
void set_request_link(struct tls_link *connection);

/* Passes an answer of the home on to the kernel. */
void deliver_reply(struct fuse_out_header *response);

/* Passes a notification on, later: the kernel may wait in it for what only an answer sets free. */
void queue_invalidation(const struct fuse_out_header *invalidation);

/* How often a program has waited for the home, and the microseconds in which one did. */
struct wait_stats {
    uint64_t count, total_us;
};
struct wait_stats get_wait_stats(void);
