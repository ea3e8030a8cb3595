/*
 * Definitions common to both sides of the transport that krg-pages, krg-homefs and krg-netproxy use between
 * nodes. dialer.h makes the connections, and acceptor.h receives them. See docs/design/transport.md.
 */
#pragma once
#include "control.pb-c.h"
#include "transport/connections/preamble.h"
#include "transport/tls/tls.h"

#include <stdbool.h>

/* The time limit for a TLS handshake, on both sides. */
enum { HANDSHAKE_TIMEOUT_MS = 5000 };

/* A non-blocking TCP connection whose TLS handshake is complete. */
struct secure_socket {
    int fd;
    SSL *session;
};

/*
 * Creates the TLS context and the preamble for one side of `service`, a name such as "homefs" that tells
 * apart the endpoints with the same token. `settings` must outlive the context. Returns NULL after fail().
 */
SSL_CTX *prepare_transport(const Transport *settings, const char *service, bool is_server,
                           struct preamble *preamble);

/* Sets TCP_NODELAY, and enables keepalives so that the connection fails after 8 s without a response. */
void tune_socket(int fd);
