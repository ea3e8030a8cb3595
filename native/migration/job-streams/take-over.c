/*
 * Takes over the unread output of a job's previous run. A restarted job can be lost again before its user
 * runs `krgadm attach`. The previous krg-job-streams then still holds the unread output. The new
 * holder attaches as a client, and moves the output to the start of the new streams.
 */
#include "migration/job-streams/job.h"

#include "base/system/errors.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    SILENCE_TIMEOUT_S = 10,
    /* Ends the takeover if a process that has outlived the job keeps writing. */
    MAX_PACKETS = 4 * PIPE_BYTES / PACKET_BYTES
};

/* Writes without blocking, and returns the number of bytes that did not fit. */
static size_t write_what_fits(int fd, const char *bytes, size_t size) {
    int flags = fcntl(fd, F_GETFL), socket_bytes = 0, raised_bytes = PIPE_BYTES;
    socklen_t length = sizeof socket_bytes;
    /* Packets take more of a socket's buffer than the job's large writes did. */
    bool is_socket = getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &socket_bytes, &length) == 0;
    if (is_socket) setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &raised_bytes, length);
    fcntl(fd, F_SETFL, flags | O_NONBLOCK);
    ssize_t count = write(fd, bytes, size);
    fcntl(fd, F_SETFL, flags);
    socket_bytes /= 2; /* the kernel doubles the value that it is given */
    if (is_socket) setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &socket_bytes, length);
    return count < 0 ? size : size - (size_t)count;
}

void take_over_output(const char *path, const int child_ends[STREAM_COUNT]) {
    const struct timeval timeout = {.tv_sec = SILENCE_TIMEOUT_S};
    char packet[PACKET_BYTES + 1];
    size_t lost_bytes = 0;
    int previous = connect_to_holder(path);
    if (previous < 0) return;
    setsockopt(previous, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    /* The previous holder removes `path` before it exits, so only EOF shows that `path` is free. */
    for (int i = 0; i < MAX_PACKETS; i++) {
        ssize_t size = recv(previous, packet, sizeof packet, 0);
        if (size <= 0) break;
        int fd = packet[0] == PACKET_STDOUT ? child_ends[1] : packet[0] == PACKET_STDERR ? child_ends[2] : -1;
        if (fd >= 0) lost_bytes += write_what_fits(fd, packet + 1, (size_t)size - 1);
    }
    close(previous);
    if (lost_bytes > 0)
        warn("%zu bytes of the previous run's unread output did not fit and are lost", lost_bytes);
}
