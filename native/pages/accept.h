/*
 * The TLS listener of `krg-pages fetch`, on the target node of a migration. A client must present the source
 * node's certificate and then the migration's token (a secret that both ends get from their agents), within
 * 5 s. All other clients are rejected, and a client that stalls in the TLS handshake is evicted when a new
 * client needs its slot.
 */
#pragma once
#include "pages/endpoint.h"
#include "pages/link.h"

#include <poll.h>
#include <stdbool.h>

enum { MAX_PENDING_CLIENTS = 16, ACCEPTOR_POLLS = 1 + MAX_PENDING_CLIENTS };

struct pending_client {
    int fd; /* -1: free slot */
    SSL *session;
    short events;
    bool handshake_done;
    long long deadline_ms;
    unsigned char hello[sizeof(struct message) + TOKEN_BYTES];
    size_t hello_length;
};

struct acceptor {
    struct endpoint endpoint;
    SSL_CTX *context;
    int listener; /* -1: not open yet */
    long port;
    struct pending_client clients[MAX_PENDING_CLIENTS];
};

/* Starts listening and sets `acceptor->port`. Returns false on error, with the reason in failure(). */
bool acceptor_open(struct acceptor *acceptor, const struct endpoint *endpoint);

/* Fills in ACCEPTOR_POLLS entries for poll(2). */
void acceptor_watch(const struct acceptor *acceptor, struct pollfd *pollfds);

/*
 * Accepts clients and advances their handshakes, after poll(2) on the entries from acceptor_watch(). Returns
 * true if a client has authenticated and `link` is now connected to that client.
 */
bool acceptor_work(struct acceptor *acceptor, const struct pollfd *pollfds, struct link *link, long long now);
