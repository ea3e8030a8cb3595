/*
 * The connecting side of the transport between nodes. Connects to the other node's port, sends the preamble,
 * performs the TLS handshake, and retries with exponential backoff for as long as the caller wants a
 * connection. Never blocks.
 */
#pragma once
#include "base/agent/frames.h"
#include "transport/connections/address.h"
#include "transport/connections/transport.h"

#include <poll.h>

struct dialer {
    SSL_CTX *context; /* NULL: not initialized */
    struct preamble preamble;
    union node_address address;
    int kept_socket;      /* see dialer_keep_socket(); -1: none */
    struct pollfd wanted; /* the socket of the attempt in progress (-1: none), and the events to wait for */
    SSL *session;         /* NULL: TCP is not connected yet */
    /* When the attempt in progress times out, or else when the next attempt starts. */
    long long due_ms;
    int retry_delay_ms;
    char error[256]; /* why the last attempt failed */
    bool is_error_new;
};

/* Prepares to dial the endpoint of `service`. `settings` must outlive the dialer. False after fail(). */
bool dialer_init(struct dialer *dialer, const Transport *settings, const char *service);

/*
 * Creates one socket now and reuses the socket for every connection, for a process that is about to leave the
 * node's network namespace. The caller must not close the descriptors that dialer_advance() returns.
 */
void dialer_keep_socket(struct dialer *dialer);

/* Starts to connect a non-blocking socket. Returns 0 or an errno value, which is the current errno if `fd` is
 * -1. */
int start_connect(int fd, const union node_address *address);

/*
 * Starts an attempt with a socket for which start_connect() has returned `error`, possibly in another
 * process. Returns whether the attempt is in progress.
 */
bool dialer_adopt_socket(struct dialer *dialer, int fd, int error);

/*
 * Reads a REDIRECT frame, with which the agent reports the other node's new
 * address. Leaves `address` unchanged if the frame is invalid.
 */
void read_new_address(const struct frame *frame, union node_address *address);

/*
 * Starts or advances a connection attempt. Returns true with a new connection in `result`. While the caller
 * has no connection, it calls this function when `dialer->wanted` is ready or dialer_timeout_ms() has passed.
 */
bool dialer_advance(struct dialer *dialer, struct secure_socket *result);

/* Returns the time until dialer_advance() must be called even without an event. */
int dialer_timeout_ms(const struct dialer *dialer);

/* Returns why an attempt has failed, or NULL. A reason that repeats is returned only once. */
const char *dialer_new_error(struct dialer *dialer);
