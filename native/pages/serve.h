/* The source's side of a move: sends image files, and the memory of a frozen unit as the target asks for
 * it. */
#pragma once
#include "lib/agent-connection.h"
#include "pages/endpoint.h"
#include "pages/link.h"

#include <poll.h>
#include <stdbool.h>

/* Runs until the agent says END. */
_Noreturn void serve_run(void);

/* The source's way to the target: connects, shakes hands, and tries again until it is told to stop. */

struct dial {
    struct endpoint endpoint;
    SSL_CTX *context; /* NULL: not told yet where to */
    int fd;           /* -1: not under way */
    SSL *session;     /* NULL: not connected yet */
    short events;
    long long next_ms, deadline_ms;
    const char *last_error; /* why the last try failed; NULL when that is told */
};

/* False with failure(): the meeting makes no sense. */
bool dial_prepare(struct dial *dial, const struct endpoint *endpoint);

void dial_watch(const struct dial *dial, struct pollfd *pollfds);

/* Goes on; true when the link has been opened. */
bool dial_work(struct dial *dial, struct link *link, long long now);
