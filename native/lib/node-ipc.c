/* Passes sockets in the format of Node.js's parent-child IPC channel: a NODE_HANDLE message. */
#include "lib/node-ipc.h"

#include "lib/passed-descriptor.h"

#include <stdio.h>
#include <stdlib.h>

void send_socket_to_agent(int channel, const char *json, int fd) {
    char text[256];
    int length =
        snprintf(text, sizeof text,
                 "{\"cmd\":\"NODE_HANDLE\",\"type\":\"net.Socket\",\"msg\":%.128s,\"options\":{}}\n", json);
    if (send_with_fd(channel, text, (size_t)length, fd) != 0) exit(0);
}
