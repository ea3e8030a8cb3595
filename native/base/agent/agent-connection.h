/*
 * The control socket of a daemon that outlives the agent (krgd), such as krg-pages or krg-homefs. The daemon
 * listens and serves one agent connection at a time. The agent may disconnect and reconnect, for example
 * after a restart.
 */
#pragma once
#include "base/agent/control.h"

#include <poll.h>
#include <stdbool.h>

struct agent {
    int listener;
    struct connection connection;
    bool ever_connected; /* an agent has connected at least once */
};

enum { AGENT_POLLS = 2 };

/*
 * Daemonizes, and listens on the abstract address that the agent passed in KRG_ADDRESS. The daemon itself
 * calls listen(2), so that SO_PEERCRED gives the agent the daemon's PID. Exits on failure.
 */
void agent_prepare(struct agent *agent);

/* Fills in AGENT_POLLS entries of `pollfds`. */
void agent_watch(const struct agent *agent, struct pollfd *pollfds);

/*
 * Accepts connections and passes received frames to `handle`. Call after poll(2) on the entries from
 * agent_watch(). Returns true for a new connection, to which the caller should resend its current state.
 */
bool agent_receive(struct agent *agent, const struct pollfd *pollfds, frame_handler *handle, void *context);

/*
 * Returns whether an agent was connected and is now gone. An agent reconnects to work that it has already
 * configured. An agent that disconnected before sending the configuration does not come back.
 */
bool has_agent_disconnected(const struct agent *agent);

/* Queues a message (NULL: none) for agent_flush(). The frame is dropped if no agent is connected. */
void agent_queue(struct agent *agent, enum frame_type type, const void *message);
/* Queues a Failure message. */
void agent_queue_text(struct agent *agent, enum frame_type type, const char *text);

/* Sends as much queued output as the socket accepts without blocking. */
void agent_flush(struct agent *agent);

/* Sends a last frame before the daemon exits, waiting up to one second for the output to drain. */
void agent_send_final(struct agent *agent, enum frame_type type, const char *text);
