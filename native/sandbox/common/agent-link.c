/*
 * Control connection to the local agent (krgd), used by both ends of krg-homefs and krg-netproxy. These
 * programs outlive the agent, so this module remembers the latest status reports and resends them whenever a
 * restarted agent connects.
 */
#include "sandbox/common/agent-link.h"

#include "base/agent/agent-connection.h"
#include "base/system/errors.h"
#include "sandbox/common/supervisor.h"

#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

/*
 * The agent that starts this program connects and sends the configuration immediately. After this timeout,
 * the agent is assumed to have died.
 */
static const int CONFIG_TIMEOUT_MS = 10000;

struct saved_report {
    enum frame_type type; /* 0: nothing reported yet */
    size_t size;
    unsigned char *payload;
};

static struct agent agent;
/*
 * Descriptor of the agent's connection, or 0. In shared memory, so that the connection outlives a killed
 * worker process (see supervisor.h).
 */
static int *connected;
/* The latest FRAME_LISTENING or FRAME_SANDBOX, and the latest FRAME_CONNECTED or FRAME_DISCONNECTED. */
static struct saved_report endpoint_report, link_report;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_agent_link(void) {
    agent_prepare(&agent);
    connected = allocate_shared(sizeof *connected, true);
}

static void resend_report(const struct saved_report *saved) {
    if (saved->type != 0) reply_with_payload(saved->type, saved->payload, saved->size);
}

/* Handles the events that poll(2) returned for the entries filled in by agent_watch(). */
static void service_agent(const struct pollfd *poll_entries, frame_handler *handle) {
    pthread_mutex_lock(&state_lock);
    if (agent_receive(&agent, poll_entries, handle, NULL)) {
        resend_report(&endpoint_report);
        resend_report(&link_report);
    }
    *connected = is_connected(&agent.connection) ? agent.connection.fd : 0;
    agent_flush(&agent);
    pthread_mutex_unlock(&state_lock);
}

void poll_agent(frame_handler *handle) {
    struct pollfd poll_entries[AGENT_POLLS];
    agent_watch(&agent, poll_entries);
    if (poll(poll_entries, AGENT_POLLS, 0) > 0) service_agent(poll_entries, handle);
}

void serve_agent(frame_handler *handle, const bool *is_configured) {
    struct pollfd poll_entries[AGENT_POLLS];
    while (is_configured == NULL || !*is_configured) {
        pthread_mutex_lock(&state_lock);
        agent_watch(&agent, poll_entries);
        pthread_mutex_unlock(&state_lock);
        int ready = poll(poll_entries, AGENT_POLLS, is_configured == NULL ? -1 : CONFIG_TIMEOUT_MS);
        if (ready < 0) continue;
        service_agent(poll_entries, handle);
        if (is_configured != NULL && !*is_configured && (ready == 0 || has_agent_disconnected(&agent)))
            exit(0);
    }
}

void recover_agent_link(void) {
    agent.connection = (struct connection){.fd = -1};
    if (*connected != 0) connection_open(&agent.connection, *connected);
}

size_t list_agent_link_descriptors(int *into, size_t count) {
    into[count++] = agent.listener;
    if (*connected != 0) into[count++] = *connected;
    return count;
}

void report_status(enum frame_type type, const void *message) {
    struct saved_report *saved =
        type == FRAME_LISTENING || type == FRAME_SANDBOX ? &endpoint_report : &link_report;
    pthread_mutex_lock(&state_lock);
    saved->type = type;
    free(saved->payload);
    saved->payload = pack_control(message, &saved->size);
    resend_report(saved);
    agent_flush(&agent);
    pthread_mutex_unlock(&state_lock);
}

void notify_agent(enum frame_type type, const void *message) {
    struct saved_report report = {.type = type};
    report.payload = pack_control(message, &report.size);
    pthread_mutex_lock(&state_lock);
    resend_report(&report);
    agent_flush(&agent);
    pthread_mutex_unlock(&state_lock);
    free(report.payload);
}

void report_status_text(enum frame_type type, const char *text) {
    report_status(type, CONTROL(failure, .reason = control_string(text)));
}

void reply_to_agent(enum frame_type type, const void *message) {
    agent_queue(&agent, type, message);
}

void reply_with_payload(enum frame_type type, const void *payload, size_t size) {
    queue_frame(&agent.connection, type, payload, size, NULL, 0);
}

void *unpack_or_exit(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame) {
    void *message = unpack_control(descriptor, frame);
    if (message == NULL) report_fatal(failure());
    return message;
}

void report_fatal(const char *reason) {
    agent_send_final(&agent, FRAME_FATAL, reason);
    _exit(0);
}
