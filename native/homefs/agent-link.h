/* What the agent says, and what it hears: now, and again when another one comes. */
#pragma once
#include "lib/frames.h"

#include <stdbool.h>

enum { AGENT_LINK_DESCRIPTORS = 2 };

/* Listens where the agent has said and goes into the background. */
void init_agent_link(void);

/* Handles what agents say, for ever or until `*told`: an agent that goes before it has said so does not come
 * back. */
void serve_agent(frame_handler *handle, const bool *is_configured);

/* Handles what the agent has said so far, without waiting: for who has one thread, which waits for the
 * descriptors of list_report_descriptors. */
void poll_agent(frame_handler *handle);

/* In a worker that follows a killed one: the agent notices nothing. */
void recover_agent_link(void);

/* Appends the descriptors that are kept, REPORT_DESCRIPTORS at most; returns how many there are then. */
size_t list_agent_link_descriptors(int *into, size_t count);

/* Says it, from any thread. Of LISTENING and ROOM, and of LINKED and BROKEN, the last is said to every new
 * agent. */
void report_status(enum frame_type type, const void *payload, size_t size);
void report_status_text(enum frame_type type, const char *text);

/* Answers, within a frame_handler. */
void reply_to_agent(enum frame_type type, const void *payload, size_t size);

/* Says why it cannot go on, and exits. */
_Noreturn void report_fatal(const char *reason);
