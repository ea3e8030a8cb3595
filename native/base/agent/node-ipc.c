/* Frames and sockets on Node.js's parent-child IPC channel. See node-ipc.h. */
#include "base/agent/node-ipc.h"

#include "base/files/text-files.h"
#include "base/io/passed-descriptor.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MAX_PAYLOAD_BYTES = 255 };

void send_ipc_frame(int channel, enum frame_type type, const void *message, int fd) {
    char hex[2 * (1 + MAX_PAYLOAD_BYTES) + 1], line[sizeof hex + 80];
    size_t size;
    unsigned char *payload = pack_control(message, &size);
    if (size > MAX_PAYLOAD_BYTES) abort();
    sprintf(hex, "%02x", (unsigned char)type);
    for (size_t i = 0; i < size; i++) sprintf(hex + 2 + 2 * i, "%02x", payload[i]);
    free(payload);
    int length =
        snprintf(line, sizeof line,
                 fd < 0 ? "\"%s\"\n"
                        : "{\"cmd\":\"NODE_HANDLE\",\"type\":\"net.Socket\",\"msg\":\"%s\",\"options\":{}}\n",
                 hex);
    if (send_with_fd(channel, line, (size_t)length, fd) != 0) exit(0);
}

bool receive_ipc_frames(int channel, frame_handler *handle, void *context) {
    char buffer[4096], *rest = buffer;
    ssize_t count = read(channel, buffer, sizeof buffer - 1);
    if (count < 0 && (errno == EINTR || errno == EAGAIN)) return false;
    if (count <= 0) exit(0);
    buffer[count] = '\0';
    for (char *line; (line = strsep(&rest, "\n")) != NULL && rest != NULL;) {
        unsigned char bytes[1 + MAX_PAYLOAD_BYTES];
        const char *hex = line[0] == '"' ? strtok(line, "\"") : NULL; /* an acknowledgment is an object */
        const size_t size = hex == NULL ? 0 : strlen(hex) / 2;
        if (size > 0 && size <= sizeof bytes && parse_hex(hex, bytes, size))
            handle(context, &(struct frame){.type = bytes[0], .payload = bytes + 1, .size = size - 1});
    }
    return true;
}
