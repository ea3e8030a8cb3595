/*
 * Blocking TLS connection between the two ends of krg-homefs, on top of a non-blocking socket. One thread
 * receives while other threads send.
 */
#include "sandbox/homefs/common/tls-link.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

static bool wait_for(int fd, short events, int timeout_ms) {
    int ready;
    do ready = poll(&(struct pollfd){.fd = fd, .events = events}, 1, timeout_ms);
    while (ready < 0 && errno == EINTR);
    return ready > 0;
}

static int flush_session(struct tls_link *connection) {
    pthread_mutex_lock(&connection->session_lock);
    int result = tls_flush(connection->session);
    pthread_mutex_unlock(&connection->session_lock);
    return result;
}

bool tls_link_send(struct tls_link *connection, const void *bytes, size_t size) {
    while (size > 0) {
        pthread_mutex_lock(&connection->session_lock);
        ssize_t count = tls_write(connection->session, bytes, size);
        pthread_mutex_unlock(&connection->session_lock);
        if (count < 0 || (count == 0 && !wait_for(connection->fd, POLLOUT, -1))) return false;
        bytes = (const char *)bytes + count;
        size -= (size_t)count;
    }
    int flushed;
    while ((flushed = flush_session(connection)) == 0)
        if (!wait_for(connection->fd, POLLOUT, -1)) return false;
    return flushed > 0;
}

bool tls_link_receive(struct tls_link *connection, void *bytes, size_t size, int timeout_ms) {
    while (size > 0) {
        /* Unless OpenSSL has buffered data, poll before reading, because usually no data has arrived yet. */
        if (!tls_has_input(connection->session) && !wait_for(connection->fd, POLLIN, timeout_ms))
            return false;
        pthread_mutex_lock(&connection->session_lock);
        ssize_t count = tls_read(connection->session, bytes, size);
        pthread_mutex_unlock(&connection->session_lock);
        if (count < 0 || (count == 0 && !wait_for(connection->fd, POLLIN, timeout_ms))) return false;
        bytes = (char *)bytes + count;
        size -= (size_t)count;
    }
    return true;
}

void tls_link_shutdown(const struct tls_link *connection) {
    if (connection->fd >= 0) shutdown(connection->fd, SHUT_RDWR);
}

void tls_link_close(struct tls_link *connection) {
    if (connection->fd < 0) return;
    SSL_free(connection->session);
    close(connection->fd);
    connection->session = NULL;
    connection->fd = -1;
}
