/*
 * `krg-pages fetch`, which the agent (krgd) starts on the target node of a migration. It receives CRIU's
 * image files from the source node, and then installs the memory of the restored process tree (the guest)
 * through userfaultfd. The guest is killed rather than left to run without its pages.
 */
#pragma once
#include "base/agent/agent-connection.h"
#include "migration/pages/address-space.h"
#include "migration/pages/criu-socket.h"
#include "migration/pages/guard.h"
#include "migration/pages/images.h"
#include "migration/pages/link.h"
#include "migration/pages/page-window.h"
#include "transport/connections/acceptor.h"

#include <stdbool.h>

enum { MAX_URGENT_HISTORY = 256 };

struct urgent_request {
    uint32_t image_pid;
    uint64_t source;
};

struct fetch {
    const char *id; /* of the transfer, from the command line */
    struct agent agent;
    struct guard *guard;
    const Transport *settings;
    struct acceptor acceptor;
    struct link link;
    struct store store;
    struct criu_socket criu;
    struct spaces spaces;
    struct chunk_decoder decoder;
    struct urgent_request
        urgent_history[MAX_URGENT_HISTORY]; /* recently faulted pages, requested again after a reconnection */
    unsigned urgent_count;
    bool ranges_known;                     /* the agent has listed all expected ranges */
    bool fill_allowed;                     /* the background transfer of all missing pages may start */
    bool urgent_resent;                    /* urgent_history was sent on this connection */
    bool missing_requested;                /* missing ranges were requested on this connection */
    uint64_t installed_bytes, acked_bytes; /* chunk bytes installed and acknowledged on this connection */
    bool complete;
    bool shutdown_requested; /* exit once CRIU has disconnected, so that CRIU never finds the socket closed */
    uint8_t outcome;         /* once complete: 1 if all processes have exited, else 0 */
    long long deadline_ms, progress_ms, check_ms;
};

/* Runs until the agent sends FRAME_SHUTDOWN, a fatal error occurs, or a wait for the agent times out. */
_Noreturn void fetch_run(const char *id);

/* Handles one frame from the agent. `context` is the struct fetch. */
void fetch_handle_frame(void *context, const struct frame *frame);
/* Sends the current state to an agent that has just connected. */
void fetch_report_state(struct fetch *fetch);
void fetch_report_progress(struct fetch *fetch);
void fetch_report_complete(struct fetch *fetch);

/*
 * Reports a fatal error to the agent and exits. The parent process (guard.h) then kills the guest if pages
 * are missing.
 */
_Noreturn void fetch_abort(struct fetch *fetch, const char *reason);

/* Requests the missing ranges and the recently faulted pages from the source, once per connection. */
void fetch_send_requests(struct fetch *fetch);
/*
 * Handles the pending page faults of `space`: requests missing pages from the source urgently, and maps a
 * zero page for all other faults.
 */
void fetch_resolve_faults(struct fetch *fetch, struct space *space);
