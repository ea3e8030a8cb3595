/*
 * The event loop shared by krg-deputy (on the home node) and krg-shim (on the remote node), which relay the
 * streams of a migrated process. The loop polls a listening socket, one connection to the local agent, and
 * the relayed descriptors (channels).
 */
#pragma once
#include "base/agent/frames.h"
#include "transport/streams/channel-frames.h"

#include <poll.h>
#include <stdbool.h>

enum { MAX_ROLE_POLLFDS = 1088 };

struct relay;

/*
 * The callbacks with which a role (the deputy or the shim) extends the loop. Each callback receives the
 * relay, which is the first member of the role's own state.
 */
struct relay_role {
    /* Writes the role's own descriptors to `pollfds` and returns their number, at most MAX_ROLE_POLLFDS. */
    int (*watch)(struct relay *relay, struct pollfd *pollfds);
    /* Called after each poll, with the entries that `watch` wrote and their revents. */
    void (*work)(struct relay *relay, const struct pollfd *pollfds, int count);
    /* Returns the microseconds until `work` must run even without an event, or -1 for no timeout. */
    long long (*timeout_us)(struct relay *relay);
    /* Handles a frame that is not a stream frame. */
    void (*frame)(struct relay *relay, const struct frame *frame);
    /* Called after a HELLO frame from the peer, which starts or resumes the streams. */
    void (*hello)(struct relay *relay, uint32_t last_signal_seq);
    /* These two callbacks queue the role's own frames, before and after the stream data. */
    void (*send_before)(struct relay *relay);
    void (*send_after)(struct relay *relay);
    /* Called when a connection from the agent is accepted (true) or lost (false). */
    void (*connected)(struct relay *relay, bool is_up);
};

struct relay {
    const struct relay_role *role;
    uint32_t own_pid;
    int listener;
    bool paused; /* the channels are neither read nor written */
    struct connection connection;
    struct streams streams;
};

/* Initializes a relay that accepts the agent's connections on `listener`. */
void relay_prepare(struct relay *relay, const struct relay_role *role, int listener, uint32_t own_pid);

/* Runs the loop forever. A role ends the loop by exiting the process. */
_Noreturn void relay_run(struct relay *relay);

/*
 * Queues the frames that are due and writes as much as the socket accepts. The loop calls this function in
 * each iteration, and a role may call it before exiting.
 */
void relay_send(struct relay *relay);
