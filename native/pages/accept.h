/* The target's door: who connects must have the right certificate and then the right token, within a few
 * seconds. Refuses everybody else, and whoever says nothing has to make room. */
#pragma once
#include "pages/endpoint.h"
#include "pages/link.h"

#include <poll.h>
#include <stdbool.h>

enum { MAX_PENDING_CLIENTS = 16, ACCEPTOR_POLLS = 1 + MAX_PENDING_CLIENTS };

struct pending_client {
    int fd; /* -1: none */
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

/* Listens. False with failure(). */
bool acceptor_open(struct acceptor *acceptor, const struct endpoint *endpoint);

void acceptor_watch(const struct acceptor *acceptor, struct pollfd *pollfds);

/* Goes on with those who knock, after poll(2) over what door_watch filled in; true when the link has been
 * opened to the right one. */
bool acceptor_work(struct acceptor *acceptor, const struct pollfd *pollfds, struct link *link, long long now);
