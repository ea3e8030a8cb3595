/*
 * Stands in for TLS sessions, so that an input chooses the plaintext and the outcome of each handshake.
 * Drives the real acceptor (transport/connections/acceptor.c). A target that includes this file must replace
 * the functions that are wrapped here.
 */
#pragma once
#include "isolation.h"
#include "transport/connections/acceptor.h"

#include <stdlib.h>
#include <sys/eventfd.h>

/* The low two bits of a message's first byte. */
enum peer_event { PEER_CONNECTS, PEER_AUTHENTICATES, PEER_SENDS, PEER_BREAKS };
enum { MAX_PEERS = MAX_HANDSHAKES + 4 };

struct peer {
    struct ring wire;
    enum tls_result handshake;
    bool is_open, is_broken;
    bool ends_after_wire; /* a blocking reader gets an error instead of waiting for more bytes */
};

static struct peer peers[MAX_PEERS], *arriving;

/* Also detects the use of a session after SSL_free(). */
static struct peer *peer_of(const SSL *session) {
    struct peer *peer = (struct peer *)session;
    REQUIRE(peer->is_open);
    return peer;
}

int __wrap_receive_connection(int endpoint_socket) {
    return arriving == NULL ? -1 : eventfd(1, 0);
}

SSL *__wrap_tls_session(SSL_CTX *context, int fd, bool server) {
    struct peer *peer = arriving;
    arriving = NULL;
    *peer = (struct peer){.handshake = TLS_AGAIN, .is_open = true};
    return (SSL *)peer;
}

enum tls_result __wrap_tls_handshake(SSL *session, short *events) {
    return peer_of(session)->is_broken ? TLS_BROKEN : peer_of(session)->handshake;
}

ssize_t __wrap_tls_read(SSL *session, void *buffer, size_t size) {
    struct peer *peer = peer_of(session);
    REQUIRE(peer->handshake == TLS_DONE);
    if (peer->wire.length == 0) return peer->is_broken || peer->ends_after_wire ? -1 : 0;
    if (size > peer->wire.length) size = peer->wire.length;
    ring_copy(&peer->wire, 0, buffer, size);
    ring_drop(&peer->wire, size);
    return (ssize_t)size;
}

ssize_t __wrap_tls_write(SSL *session, const void *buffer, size_t size) {
    REQUIRE(peer_of(session)->handshake == TLS_DONE);
    free(memcpy(malloc(size), buffer, size)); /* AddressSanitizer checks the buffer's bounds */
    return (ssize_t)size;
}

int __wrap_tls_flush(SSL *session) {
    return peer_of(session)->is_broken ? -1 : 1;
}

bool __wrap_tls_has_input(const SSL *session) {
    return peer_of(session)->wire.length > 0;
}

void __wrap_SSL_free(SSL *session) {
    peer_of(session)->is_open = false;
}

static void start_acceptor(struct acceptor *acceptor) {
    acceptor->endpoint_socket = eventfd(0, 0);
    acceptor_start(acceptor);
}

/* Plays a message: a u8 with the `enum peer_event` and the peer's number, and the bytes that the peer sends.
 */
static struct peer *play_peer_event(struct reader *message) {
    uint8_t code = read_u8(message);
    struct peer *peer = &peers[code / 4 % MAX_PEERS];
    if (code % 4 == PEER_CONNECTS && !peer->is_open) arriving = peer;
    if (!peer->is_open) return peer;
    if (code % 4 == PEER_AUTHENTICATES) peer->handshake = TLS_DONE;
    if (code % 4 == PEER_BREAKS) peer->is_broken = true;
    ring_append(&peer->wire, message->pos, bytes_left(message));
    return peer;
}
