/*
 * Control connection to the local agent (krgd), used by both ends of krg-homefs and krg-netproxy. These
 * programs outlive the agent, so status reports are resent whenever a restarted agent connects.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>

enum { AGENT_LINK_DESCRIPTORS = 2 };

/* Listens on the socket address that the agent chose, and moves the process into the background. */
void init_agent_link(void);

/*
 * Passes frames from the agent to `handle`. Runs forever if `is_configured` is NULL, and otherwise until the
 * handler sets `*is_configured`. Exits the process if the agent disconnects or times out before sending the
 * configuration, because such an agent never reconnects.
 */
void serve_agent(frame_handler *handle, const bool *is_configured);

/*
 * Handles the frames that have already arrived, without blocking. Meant for single-threaded callers whose
 * event loop waits on the descriptors from list_agent_link_descriptors().
 */
void poll_agent(frame_handler *handle);

/*
 * Takes over the existing connection in a worker process that replaces a killed worker (see supervisor.h).
 * The agent sees no disconnection.
 */
void recover_agent_link(void);

/*
 * Appends this module's descriptors, at most AGENT_LINK_DESCRIPTORS, to the `count` entries of `into`.
 * Returns the new count.
 */
size_t list_agent_link_descriptors(int *into, size_t count);

/*
 * Sends a message (NULL: none) to the agent; thread-safe. Every newly connected agent receives the latest
 * FRAME_LISTENING or FRAME_SANDBOX, and the latest FRAME_CONNECTED or FRAME_DISCONNECTED.
 */
void report_status(enum frame_type type, const void *message);
/* Calls report_status() with a Failure message. */
void report_status_text(enum frame_type type, const char *text);

/* Sends a message if an agent is connected; thread-safe. */
void notify_agent(enum frame_type type, const void *message);

/* Queues a reply to the agent. Call only from within a frame_handler. */
void reply_to_agent(enum frame_type type, const void *message);
/* Like reply_to_agent(), for a message that is already encoded. */
void reply_with_payload(enum frame_type type, const void *payload, size_t size);

/* Like UNPACK(), but reports an invalid message as a fatal error. */
#define UNPACK_OR_EXIT(name, frame) ((CONTROL_TYPE(name) *)unpack_or_exit(&name##__descriptor, frame))
void *unpack_or_exit(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame);

/* Sends the reason for a fatal error to the agent, and exits. */
_Noreturn void report_fatal(const char *reason);
