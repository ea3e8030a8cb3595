/*
 * FUSE request dispatch of the homefs file server, which serves the home node's files to a remote node's
 * kernel.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

/* Executes a request that begin_request() has accepted, and sends the reply. */
void dispatch_request(struct request *request);

/*
 * Makes the server, which has root's credentials, fail with EACCES when a thread with another file system UID
 * creates a file. Call before the first request.
 */
void create_only_for_root(void);

/*
 * Fences the server after the remote node was declared failed. Waits for the running requests; later requests
 * fail with EIO.
 */
void fence_requests(void);

/*
 * Makes the later file changes of one process tree fail with EIO, or ends that state. The state lasts only as
 * long as this worker.
 */
void set_tree_fenced(uint32_t tree_pid, bool is_fenced);

/* Waits for the running requests. Later requests never start, so the caller must exit. */
void stop_requests(void);
