/*
 * Blocking TLS connection between the two ends of krg-homefs, on top of a non-blocking socket. One thread
 * receives while other threads send.
 */
#pragma once
#include "transport/tls/tls.h"

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>

struct tls_link {
    int fd; /* -1: not connected */
    SSL *session;
    pthread_mutex_t session_lock; /* serializes calls into OpenSSL; never held while blocking */
};

/* Sends all `size` bytes. Callers must serialize their calls. Returns false if the connection is broken. */
bool tls_link_send(struct tls_link *connection, const void *bytes, size_t size);

/*
 * Receives exactly `size` bytes. Returns false if the connection breaks, or if no data arrives for
 * `timeout_ms` (-1: no timeout).
 */
bool tls_link_receive(struct tls_link *connection, void *bytes, size_t size, int timeout_ms);

/* Shuts the socket down, so that blocked and future sends and receives fail. */
void tls_link_shutdown(const struct tls_link *connection);

/* Frees the connection. Call only when no other thread uses the connection. */
void tls_link_close(struct tls_link *connection);
