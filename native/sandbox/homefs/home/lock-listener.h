/*
 * Endpoint for the transfer of file locks during a migration, in the homefs file server on the home node.
 * Exchanges lock descriptors over a Unix socket, and handles the agent's migration frames. incoming-locks.c
 * stores the descriptors that arrive.
 */
#pragma once
#include "base/agent/frames.h"

#include <stdbool.h>

/*
 * Opens the abstract socket over which lock descriptors are exchanged. Only root can obtain descriptors
 * there. Call as root, before supervise_worker(). Returns false with errno.
 */
bool open_lock_listener(const char *address);

/* Starts the thread that sends and receives lock descriptors. */
void start_lock_listener(void);

int lock_listener_descriptor(void);

/* Handles FRAME_MIGRATION_BEGIN and FRAME_MIGRATION_END from the agent. */
void handle_migration_frame(const struct frame *frame);
