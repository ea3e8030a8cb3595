/* All the work of an end, in one thread. */
#pragma once
#include "lib/frames.h"
#include "netproxy/flows.h"

/* Returns what to give to epoll(7): a struct watched behind each descriptor. `message` gets what the other
 * end says, `frame` what the agent does. */
int create_loop(message_handler *message, frame_handler *frame);

/* `tick` returns after how many milliseconds it is called again; NULL: never. */
_Noreturn void run_loop(int (*tick)(void));

/* Whatever the agent said first is done first: it and what it sets in motion come over different sockets. */
void drain_agent_frames(void);

/* How often something has happened so far. */
unsigned loop_iterations(void);

/* It is called at once. */
void schedule_tick_now(void);

/* Nobody needs this end any more: it exits when all that programs have sent is delivered. */
void exit_when_drained(void);

/* There is another link. */
void watch_link(void);
