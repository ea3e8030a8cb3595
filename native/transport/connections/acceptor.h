/*
 * The accepting side of the transport between nodes. Receives TCP connections from krg-dispatch, and returns
 * those that complete the TLS handshake and send their greeting within HANDSHAKE_TIMEOUT_MS. Never blocks.
 */
#pragma once
#include "transport/connections/transport.h"

enum { MAX_HANDSHAKES = 16, MAX_GREETING_BYTES = 128 };

struct handshake {
    struct secure_socket socket; /* session NULL: a free slot */
    bool is_authenticated;
    long long deadline_ms;
    unsigned char greeting[MAX_GREETING_BYTES];
    size_t received_bytes;
};

struct acceptor {
    SSL_CTX *context; /* NULL: not open */
    int endpoint_socket;
    int ready_fd; /* an epoll descriptor, readable when acceptor_next() has work */
    int timer;
    struct handshake handshakes[MAX_HANDSHAKES];
};

/*
 * Makes this process the endpoint of `service`. Requires root. `settings` must outlive the acceptor. Returns
 * false after fail().
 */
bool acceptor_open(struct acceptor *acceptor, const Transport *settings, const char *service);

/* Creates `ready_fd`. Call once in the process that accepts, which needs no privileges. Exits on failure. */
void acceptor_start(struct acceptor *acceptor);

/*
 * Advances all handshakes. Returns true with an authenticated connection in `result`, and the first
 * `greeting_bytes` (at most MAX_GREETING_BYTES) that the peer sent in `greeting`. When `ready_fd` is
 * readable, call this function until it returns false.
 */
bool acceptor_next(struct acceptor *acceptor, struct secure_socket *result, void *greeting,
                   size_t greeting_bytes);

/* Closes a connection from acceptor_next() that the caller does not want. */
void reject_connection(struct secure_socket *connection);
