/*
 * Client for view.sock, the socket on which the local agent (krgd) serves the data of the cluster-wide /proc:
 * snapshots of all processes ("views") and single files. Used by krg-proc-view and krg-procfs. The server is
 * agent/api/procfs/server.ts.
 */
#pragma once
#include <stddef.h>

/* Connects to the local agent. Returns the socket, or -1 with errno. */
int view_connect(void);

/*
 * Sends `request`, one line without the newline, and waits for the response. Returns the response, which the
 * caller frees, and stores its length in `size`. Returns NULL with errno on an error or a timeout.
 */
char *view_request(int connection, const char *request, size_t *size);
