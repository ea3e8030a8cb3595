/*
 * The /dev/fuse side of `krg-homefs remote`. Forwards the requests of the remote node's kernel to the file
 * server on the home node. Each request is kept until its reply arrives, and is resent after a reconnection.
 */
#pragma once
#include "sandbox/common/port-barrier.h"
#include "sandbox/homefs/common/tls-link.h"

#include <linux/fuse.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Call before supervise_worker(). The arguments are those of init_fuse_connections(). */
void init_fuse_device(int device, int mounter);

/*
 * Starts the threads that serve the device; call in each worker process. If `is_restart`, asks the kernel to
 * resend the requests that the killed worker had read. `on_unmount` is called when the file system is gone,
 * and must exit.
 */
void start_fuse_threads(bool is_restart, void (*on_unmount)(void));

/*
 * Sets the connection to the home and resends all pending requests. NULL means that the connection is gone.
 */
void set_request_link(struct tls_link *connection);

/* Passes a reply from the home to the kernel. The reply to a lock request follows the queued invalidations.
 */
void deliver_reply(struct fuse_out_header *response);

/*
 * Queues an invalidation for another thread to write. The write can block in the kernel until a pending
 * request gets its reply, so the thread that delivers replies must not do the write. Also queues
 * NOTIFY_MARKER, and ignores every other notification.
 */
void queue_invalidation(const struct fuse_out_header *invalidation);

/*
 * The number of requests for which a process waited on the home, and the time during which at least one
 * process was waiting.
 */
struct wait_stats {
    uint64_t count, total_us;
};
struct wait_stats get_wait_stats(void);

/* Makes file changes wait for the sandbox's earlier port changes. Call before start_fuse_threads(). */
void set_port_barrier(struct port_barrier *barrier);
