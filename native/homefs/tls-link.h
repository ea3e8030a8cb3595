/* The connection between the ends: whole messages over TLS, one thread that receives and any that send. */
#pragma once
#include "tls/tls.h"

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>

struct tls_link {
    int fd; /* -1: none */
    SSL *session;
    pthread_mutex_t session_lock; /* OpenSSL wants one at a time; never held while waiting */
};

/* Shakes hands over a connected, non-blocking socket, which is taken over. False, and closed, when that
 * fails or takes longer than `limit_ms`. */
bool tls_link_open(struct tls_link *connection, SSL_CTX *context, int fd, bool server, int timeout_ms);

/* Sends all of it; callers take turns. False: the connection is broken. */
bool tls_link_send(struct tls_link *connection, const void *bytes, size_t size);

/* Waits for all of it, at most `limit_ms` between two pieces (-1: for ever). */
bool tls_link_receive(struct tls_link *connection, void *bytes, size_t size, int timeout_ms);

/* Whoever sends or receives finds the connection broken. */
void tls_link_shutdown(const struct tls_link *connection);

/* When nobody uses it. */
void tls_link_close(struct tls_link *connection);
