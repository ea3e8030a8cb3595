/*
 * Definitions common to both sides of the transport that krg-pages, krg-homefs and krg-netproxy use between
 * nodes. dialer.h makes the connections, and acceptor.h receives them. See docs/design/transport.md.
 */
#pragma once
#include "tls/tls.h"
#include "transport/preamble.h"

#include <stdbool.h>

/* The time limit for a TLS handshake, on both sides. */
enum { HANDSHAKE_TIMEOUT_MS = 5000 };

/* The settings from the agent's LISTEN or CONNECT frame. The strings belong to the caller. */
struct transport_settings {
    const char *host, *port; /* CONNECT: the other node */
    const char *endpoints;   /* LISTEN: the directory of endpoint sockets */
    /* The secret that both sides got from their agents. It also determines the endpoint's ID. */
    unsigned char token[TLS_TOKEN_BYTES];
    bool has_token;
    /* If `credentials.peer` is set, TLS uses certificates. Otherwise the token is a pre-shared key. */
    struct credentials credentials;
};

/* A non-blocking TCP connection whose TLS handshake is complete. */
struct secure_socket {
    int fd;
    SSL *session;
};

/* Stores one `key=value` setting without copying `value`, and ignores unknown keys. */
void parse_transport_setting(struct transport_settings *settings, const char *key, const char *value);

/*
 * Creates the TLS context and the preamble for one side of `service`, a name such as "homefs" that tells
 * apart the endpoints with the same token. `settings` must outlive the context. Returns NULL after fail().
 */
SSL_CTX *prepare_transport(const struct transport_settings *settings, const char *service, bool is_server,
                           struct preamble *preamble);

/* Sets TCP_NODELAY, and enables keepalives so that the connection fails after 8 s without a response. */
void tune_socket(int fd);
