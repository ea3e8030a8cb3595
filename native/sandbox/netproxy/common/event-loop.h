/*
 * The single-threaded epoll loop that both endpoints of krg-netproxy run (one on the home node, one on the
 * remote node).
 */
#pragma once
#include "base/agent/frames.h"
#include "sandbox/netproxy/common/flows.h"

/*
 * Creates the loop. `message` handles messages from the other endpoint, and `frame` handles frames from the
 * agent (krgd).
 *
 * @returns the epoll descriptor. Register each descriptor with a struct event_handler in `data.ptr`.
 */
int create_loop(message_handler *message, frame_handler *frame);

/*
 * Runs the loop forever. `tick` is a periodic callback that returns the milliseconds until its next call.
 * Pass NULL for no callback.
 */
_Noreturn void run_loop(int (*tick)(void));

/*
 * Handles all frames that the agent has already sent. Call this before handling a request that the agent
 * triggered indirectly: such requests arrive on other sockets and could overtake the agent's earlier frames.
 */
void drain_agent_frames(void);

/* Returns the number of loop iterations so far. */
unsigned loop_iterations(void);

/* Makes the tick callback run in the current iteration instead of at its scheduled time. */
void schedule_tick_now(void);

/*
 * Starts a graceful shutdown: the process exits when all proxied connections have finished, or after 60 s.
 * `is_delivering` is called now and at each deadline, and returns true to postpone the deadline by another
 * 60 s, up to an hour in total.
 */
void exit_when_drained(bool (*is_delivering)(void));

/* Registers the socket of a newly established link to the other endpoint with the loop. */
void watch_link(void);
