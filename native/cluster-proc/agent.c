/* Asks this node's agent for views and single files (agent/api/procfs/server.ts). */
#include "cluster-proc/agent.h"

#include "lib/agent-socket.h"
#include "lib/frames.h"

#include <stdio.h>
#include <sys/socket.h>

static const int RESPONSE_TIMEOUT_S = 3; /* the agent answers for silent nodes after one */
static const size_t MAX_RESPONSE_BYTES = 1U << 30;

int view_connect(void) {
    return connect_to_agent("view.sock", RESPONSE_TIMEOUT_S);
}

char *view_request(int connection, const char *request, size_t *size) {
    char line[512];
    int count = snprintf(line, sizeof line, "%s\n", request);
    if (send(connection, line, (size_t)count, MSG_NOSIGNAL) != count) return NULL;
    return receive_message(connection, MAX_RESPONSE_BYTES, size);
}
