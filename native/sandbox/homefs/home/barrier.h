/*
 * Barriers for causal consistency, in the homefs file server on the home node. A barrier passes when the
 * remote node has applied the invalidations of all changes that preceded the barrier. The agent and
 * krg-netproxy hold back their messages to the sandbox until then; see sandbox/common/file-barrier.h for
 * their protocol.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/*
 * Listens on the abstract socket `address`, unless `address` is NULL. Call as root, after init_invalidation()
 * and before supervise_worker(). Returns false with errno.
 */
bool init_barriers(const char *address);

/* Starts the thread that reads fanotify events and serves barriers; call in each worker process. */
void start_barriers(void);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_barrier_descriptors(int *into, size_t count);
