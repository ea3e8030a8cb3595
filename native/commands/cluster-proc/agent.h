/*
 * Client for view.sock, the socket on which the local agent (krgd) serves the data of the cluster-wide /proc:
 * snapshots of all processes ("views") and single files. Used by krg-proc-view and krg-procfs. The server is
 * agent/api/procfs/server.ts.
 */
#pragma once
#include "base/agent/control.h"

/* Connects to the local agent. Returns the socket, or -1 with errno. */
int view_connect(void);

/*
 * Sends a request, and waits for the reply, which is valid until the next call. Returns false with errno on
 * an error or a timeout.
 */
bool view_request(int connection, enum frame_type type, const void *request, struct frame *reply);
