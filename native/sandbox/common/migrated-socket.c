/*
 * Hands a socket of a migrating process tree, together with its buffered data, from one krg helper to another
 * over a Unix socket. Used by krg-netproxy and krg-user-files.
 */
#include "sandbox/common/migrated-socket.h"

#include "base/io/passed-descriptor.h"

#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* MAX_BUFFERED_BYTES exceeds the socket buffers of both sides plus all proxy queues in between. */
enum { MAX_BUFFERED_BYTES = 64 << 20, IO_TIMEOUT_MS = 1000 };

static bool transfer_bytes(int fd, unsigned char *bytes, size_t size, bool is_send) {
    for (size_t done = 0; done < size;) {
        struct pollfd ready = {.fd = fd, .events = is_send ? POLLOUT : POLLIN};
        if (poll(&ready, 1, IO_TIMEOUT_MS) == 0) {
            errno = ETIMEDOUT;
            return false;
        }
        ssize_t count = is_send ? send(fd, bytes + done, size - done, MSG_NOSIGNAL | MSG_DONTWAIT)
                                : recv(fd, bytes + done, size - done, MSG_DONTWAIT);
        if (count == 0) errno = ECONNRESET;
        if (count == 0 || (count < 0 && errno != EAGAIN && errno != EINTR)) return false;
        if (count > 0) done += (size_t)count;
    }
    return true;
}

int send_migrated_socket(int to, const struct migrated_socket *socket, int fd, const void *bytes) {
    size_t size = (size_t)socket->unread + socket->unsent;
    if (send_with_fd(to, socket, sizeof *socket, fd) != 0) return -1;
    return transfer_bytes(to, (unsigned char *)(uintptr_t)bytes, size, true) ? 0 : -1;
}

int receive_migrated_socket(int from, struct migrated_socket *socket, int *fd, unsigned char **bytes) {
    *bytes = NULL;
    if (receive_with_fd(from, socket, sizeof *socket, fd) != 0) return -1;
    size_t size = (size_t)socket->unread + socket->unsent;
    if (size == 0) return 0;
    if (size <= MAX_BUFFERED_BYTES) *bytes = malloc(size);
    if (*bytes != NULL && transfer_bytes(from, *bytes, size, false)) return 0;
    if (*bytes == NULL) errno = ENOMEM;
    free(*bytes);
    *bytes = NULL;
    if (*fd >= 0) close(*fd);
    *fd = -1;
    return -1;
}

int send_socket_result(int to, int error) {
    return send_with_fd(to, &error, sizeof error, -1);
}

int await_socket_result(int from) {
    int error, unused_fd;
    return receive_with_fd(from, &error, sizeof error, &unused_fd) == 0 ? error : -1;
}
