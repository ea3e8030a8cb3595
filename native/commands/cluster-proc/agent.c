/*
 * Client for view.sock, the socket on which the local agent (krgd) serves the data of the cluster-wide /proc:
 * snapshots of all processes ("views") and single files. Used by krg-proc-view and krg-procfs. The server is
 * agent/api/procfs/server.ts.
 */
#include "commands/cluster-proc/agent.h"

#include "commands/common/agent-socket.h"

/*
 * The agent waits at most 1 s for an unresponsive node, and then replies without fresh data from that node.
 */
static const int RESPONSE_TIMEOUT_S = 3;
static const size_t MAX_RESPONSE_BYTES = 1U << 30;

int view_connect(void) {
    return connect_to_agent("view.sock", RESPONSE_TIMEOUT_S);
}

bool view_request(int connection, enum frame_type type, const void *request, struct frame *reply) {
    return send_control(connection, type, request) && receive_frame(connection, MAX_RESPONSE_BYTES, reply);
}
