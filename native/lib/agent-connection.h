/* The agent's end of a program that goes on without it: one connection at a time, which may go and come back.
 */
#pragma once
#include "lib/frames.h"

#include <poll.h>
#include <stdbool.h>

struct agent {
    int listener;
    struct connection connection;
    bool ever_connected; /* there was one */
};

enum { AGENT_POLLS = 2 };

/* Listens where the agent has said and goes into the background; does not come back if that cannot be. */
void agent_prepare(struct agent *agent);

/* Fills in what to wait for: AGENT_POLLS entries. */
void agent_watch(const struct agent *agent, struct pollfd *pollfds);

/* Receives, after poll(2) over what agent_watch filled in; true when the connection is a new one, which
 * has heard nothing yet. */
bool agent_receive(struct agent *agent, const struct pollfd *pollfds, frame_handler *handle, void *context);

/* An agent came and went. One that goes on with what it began comes back; one that had not said yet what
 * shall be done does not. */
bool has_agent_disconnected(const struct agent *agent);

void agent_queue(struct agent *agent, enum frame_type type, const void *payload, size_t size);
void agent_queue_text(struct agent *agent, enum frame_type type, const char *text);

/* Sends what there is to send. */
void agent_flush(struct agent *agent);

/* The last words before an exit: waits for up to a second until they are out. */
void agent_send_final(struct agent *agent, enum frame_type type, const char *text);
