/*
 * The single-threaded epoll loop that both endpoints of krg-netproxy run (one on the home node, one on the
 * remote node). The loop serves the proxied sockets, the TLS link to the other endpoint, the control
 * connection to the agent (krgd) and a periodic tick.
 */
#include "sandbox/netproxy/common/event-loop.h"

#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"

#include <errno.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

enum { MAX_EVENTS = 256 };
/*
 * After a shutdown request, LINGER_MS is the time to wait for a connection that makes no progress.
 * MAX_LINGER_MS limits the whole shutdown, because the agent can no longer revoke the other node's access.
 */
static const int LINGER_MS = 60000, MAX_LINGER_MS = 3600000;

static int epoll_fd;
static long long next_tick_ms;
static message_handler *handle_message;
static frame_handler *handle_frame;
static int (*tick)(void);
static long long shutdown_ms, exit_deadline_ms; /* 0: no shutdown requested */
static bool (*postpones_exit)(void);
static struct event_handler link_handler, agent_handler;
static short watched_events;
static bool is_link_ready;
static unsigned iterations;

/*
 * Limits the heap to 1 GiB, because the other endpoint controls how much data this process must buffer. A
 * thousand connections with full buffers use half of the limit.
 */
static void limit_memory(void) {
    static const struct rlimit LIMIT = {1 << 30, 1 << 30};
    setrlimit(RLIMIT_DATA, &LIMIT);
}

static void mark_link_ready(struct event_handler *self, uint32_t events) {
    (void)self;
    (void)events;
    is_link_ready = true;
}

/*
 * Handles the agent's frames, then registers the agent's descriptors with epoll again: a restarted agent
 * reconnects on a new descriptor.
 */
static void handle_agent_event(struct event_handler *self, uint32_t events) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = self};
    int descriptors[AGENT_LINK_DESCRIPTORS];
    (void)events;
    poll_agent(handle_frame);
    for (size_t left = list_agent_link_descriptors(descriptors, 0); left > 0; left--)
        epoll_ctl(epoll_fd, EPOLL_CTL_ADD, descriptors[left - 1], &event); /* EEXIST is harmless */
}

void drain_agent_frames(void) {
    handle_agent_event(&agent_handler, 0);
}

int create_loop(message_handler *message, frame_handler *frame) {
    limit_memory();
    handle_message = message;
    handle_frame = frame;
    agent_handler.handle = handle_agent_event;
    epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (epoll_fd < 0) die(EXIT_REFUSED, "cannot create an epoll instance: %m");
    return epoll_fd;
}

static void service_link(void) {
    int fd = peer.fd;
    bool is_ready = is_link_ready;
    if (fd < 0 || !peer.is_established) return;
    is_link_ready = false;
    if (!link_transfer(&peer, is_ready, handle_message)) {
        epoll_ctl(epoll_fd, EPOLL_CTL_DEL, fd, NULL); /* the socket may still be open */
        report_status_text(FRAME_DISCONNECTED, "connection lost");
    }
    if (peer.fd < 0 || peer.events == watched_events) return;
    struct epoll_event event = {.events = (uint32_t)peer.events, .data.ptr = &link_handler};
    epoll_ctl(epoll_fd, EPOLL_CTL_MOD, peer.fd, &event);
    watched_events = peer.events;
}

void exit_when_drained(bool (*is_delivering)(void)) {
    shutdown_ms = now_ms();
    exit_deadline_ms = shutdown_ms + LINGER_MS;
    postpones_exit = is_delivering;
    is_delivering();
}

/* The exit resets the connections whose output is incomplete; see set_reset_on_close(). */
static void exit_if_due(void) {
    if (exit_deadline_ms == 0) return;
    if (newest_flow() == NULL) exit(0);
    long long now = now_ms();
    if (now <= exit_deadline_ms) return;
    if (now - shutdown_ms > MAX_LINGER_MS || !postpones_exit()) exit(0);
    exit_deadline_ms = now + LINGER_MS;
}

void watch_link(void) {
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT, .data.ptr = &link_handler};
    link_handler.handle = mark_link_ready;
    is_link_ready = true; /* OpenSSL may have read beyond the handshake */
    watched_events = POLLIN | POLLOUT;
    if (epoll_ctl(epoll_fd, EPOLL_CTL_MOD, peer.fd, &event) != 0)
        epoll_ctl(epoll_fd, EPOLL_CTL_ADD, peer.fd, &event);
}

void schedule_tick_now(void) {
    next_tick_ms = 0;
}

unsigned loop_iterations(void) {
    return iterations;
}

/*
 * Returns the timeout for epoll_wait(2), or -1 for none. Also schedules the delayed acknowledgments that are
 * due.
 */
static int next_timeout_ms(void) {
    int left_ms = tick != NULL ? (int)(next_tick_ms - now_ms()) : exit_deadline_ms == 0 ? -1 : LINGER_MS;
    int ack_ms = send_delayed_acks();
    if (tick != NULL && left_ms < 0) left_ms = 0;
    return ack_ms >= 0 && (left_ms < 0 || ack_ms < left_ms) ? ack_ms : left_ms;
}

void run_loop(int (*on_tick)(void)) {
    static struct epoll_event events[MAX_EVENTS];
    tick = on_tick;
    drain_agent_frames();
    for (;; iterations++) {
        int count = epoll_wait(epoll_fd, events, MAX_EVENTS, next_timeout_ms());
        for (int i = 0; i < count; i++) {
            struct event_handler *handler = events[i].data.ptr;
            handler->handle(handler, events[i].events);
        }
        if (tick != NULL && now_ms() >= next_tick_ms) {
            int next_ms = tick();
            next_tick_ms = now_ms() + next_ms;
        }
        service_link();
        send_scheduled_flows();
        service_link();
        exit_if_due();
    }
}
