/* The target's side of a move: writes image files, and fills the memory of the restored unit. It does not
 * run on with pages missing. */
#pragma once
#include "lib/agent-connection.h"
#include "pages/accept.h"
#include "pages/address-space.h"
#include "pages/criu-socket.h"
#include "pages/guard.h"
#include "pages/images.h"
#include "pages/link.h"
#include "pages/page-window.h"

#include <stdbool.h>

enum { MAX_URGENT_HISTORY = 256 };

struct urgent_request {
    uint32_t image_pid;
    uint64_t source;
};

struct fetch {
    struct agent agent;
    struct guard *guard;
    struct acceptor acceptor;
    struct link link;
    struct store store;
    struct criu_socket criu;
    struct spaces spaces;
    struct chunk_decoder decoder;
    struct urgent_request
        urgent_history[MAX_URGENT_HISTORY]; /* the last urgent pages, to ask for again over another link */
    unsigned urgent_count;
    bool ranges_known;                     /* the agent has named all ranges */
    bool fill_allowed;                     /* memory may be filled */
    bool urgent_resent;                    /* this link's other side knows what threads wait for, */
    bool missing_requested;                /* and what is missing */
    uint64_t installed_bytes, acked_bytes; /* of chunks over this link; the source has been told of so many */
    bool complete;
    bool shutdown_requested; /* the agent has said END; criu shall not find its socket closed */
    uint8_t outcome;
    long long deadline_ms, progress_ms, check_ms;
};

/* Runs until the agent says END. */
_Noreturn void fetch_run(void);

/* The agent's frames, and what a new connection of the agent is told. */
void fetch_handle_frame(void *context, const struct frame *frame);
void fetch_report_state(struct fetch *fetch);
void fetch_report_progress(struct fetch *fetch);
void fetch_report_complete(struct fetch *fetch);

/* Says why, and ends; the guardian sees to the body. */
_Noreturn void fetch_abort(struct fetch *fetch, const char *reason);

/* Tells the source what is missing, and what a thread waits for. */
void fetch_send_requests(struct fetch *fetch);
void fetch_resolve_faults(struct fetch *fetch, struct space *space);
