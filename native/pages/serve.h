/*
 * `krg-pages serve`, which the agent (krgd) starts on the source node of a migration. It sends CRIU's image
 * files to the target node, and then the memory of the frozen process tree as the target requests it.
 */
#pragma once
#include "lib/agent-connection.h"
#include "pages/endpoint.h"
#include "pages/link.h"

#include <poll.h>
#include <stdbool.h>

/* Runs until the agent sends FRAME_SHUTDOWN, a fatal error occurs, or a wait for the agent times out. */
_Noreturn void serve_run(void);

/* State of the connection attempts to the target: TCP connect, TLS handshake, and retries until shutdown. */

struct dial {
    struct endpoint endpoint;
    SSL_CTX *context; /* NULL: target not known yet */
    int fd;           /* -1: no attempt in progress */
    SSL *session;     /* NULL: TCP not connected yet */
    short events;
    long long next_ms, deadline_ms;
    const char *last_error; /* why the last attempt failed; NULL once reported */
};

/* Sets the target. Returns false if `endpoint` is invalid, with the reason in failure(). */
bool dial_prepare(struct dial *dial, const struct endpoint *endpoint);

/* Fills in one entry for poll(2). */
void dial_watch(const struct dial *dial, struct pollfd *pollfds);

/* Starts or advances a connection attempt. Returns true if `link` has just been opened. */
bool dial_work(struct dial *dial, struct link *link, long long now);
