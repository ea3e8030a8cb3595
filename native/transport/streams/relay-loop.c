/*
 * The event loop shared by krg-deputy (on the home node) and krg-shim (on the remote node), which relay the
 * streams of a migrated process. The loop polls a listening socket, one connection to the local agent, and
 * the relayed descriptors (channels). Each program adds its own behavior through struct relay_role.
 */
#include "transport/streams/relay-loop.h"

#include "base/io/root-socket.h"

#include <errno.h>

enum {
    SLOT_LISTENER,
    SLOT_CONNECTION,
    SLOT_CHANNELS,
    SLOT_COUNT = SLOT_CHANNELS + MAX_CHANNELS + MAX_ROLE_POLLFDS
};

/* Empty buffers are shrunk after this much idle time. */
static const long long SHRINK_AFTER_US = 500000;
static const int POLL_ERROR_DELAY_MS = 20;

void relay_prepare(struct relay *relay, const struct relay_role *role, int listener, uint32_t own_pid) {
    relay->role = role;
    relay->listener = listener;
    relay->own_pid = own_pid;
    relay->connection = (struct connection){.fd = -1};
}

static void handle_disconnect(struct relay *relay) {
    unlink_streams(&relay->streams);
    relay->role->connected(relay, false);
}

/*
 * A new connection replaces the old connection. The agent has restarted, and the old connection may not have
 * reported EOF yet.
 */
static void accept_connection(struct relay *relay) {
    int fd = accept_root(relay->listener);
    if (fd < 0) return;
    if (is_connected(&relay->connection)) {
        connection_close(&relay->connection);
        handle_disconnect(relay);
    }
    connection_open(&relay->connection, fd);
    unlink_streams(&relay->streams);
    relay->role->connected(relay, true);
}

static void handle_frame(void *context, const struct frame *frame) {
    struct relay *relay = context;
    struct hello_result result = {.received = false};
    /*
     * While the relay is paused, drop the frames that travel between the deputy and the shim (the types below
     * FRAME_LINK). The relay at the other end retransmits them after the next HELLO.
     */
    if (relay->paused && frame->type < FRAME_LINK) return;
    if (!handle_stream_frame(&relay->streams, frame, relay->own_pid, &result))
        relay->role->frame(relay, frame);
    if (result.received) relay->role->hello(relay, result.last_signal_seq);
}

void relay_send(struct relay *relay) {
    /* Repeat until the socket is full or nothing is due. The flow control windows bound the loop. */
    while (is_connected(&relay->connection)) {
        relay->role->send_before(relay);
        const bool could_send = may_send(&relay->streams);
        send_streams(&relay->streams, &relay->connection);
        /* After a HELLO, send_before comes first again. The queued HELLO causes another turn. */
        if (may_send(&relay->streams) == could_send) relay->role->send_after(relay);
        if (relay->connection.output.length == 0) return;
        flush_frames(&relay->connection);
        if (relay->connection.output.length > 0) return;
    }
}

/* The poll set: the listener, the connection, one slot for each channel, and then the role's descriptors. */
struct slots {
    struct pollfd pollfds[SLOT_COUNT];
    int channels, extra;
};

static void fill_slots(struct relay *relay, struct slots *slots) {
    const struct connection *connection = &relay->connection;
    short events = POLLIN | (connection->output.length > 0 ? POLLOUT : 0);
    slots->pollfds[SLOT_LISTENER] = (struct pollfd){.fd = relay->listener, .events = POLLIN};
    slots->pollfds[SLOT_CONNECTION] = (struct pollfd){.fd = connection->fd, .events = events};
    slots->channels = relay->streams.count;
    for (int i = 0; i < slots->channels; i++)
        slots->pollfds[SLOT_CHANNELS + i] =
            relay->paused ? (struct pollfd){.fd = -1} : channel_poll(&relay->streams.channels[i]);
    slots->extra = relay->role->watch(relay, slots->pollfds + SLOT_CHANNELS + slots->channels);
}

static void handle_events(struct relay *relay, const struct slots *slots) {
    const struct pollfd *channels = slots->pollfds + SLOT_CHANNELS;
    if (slots->pollfds[SLOT_CONNECTION].revents != 0 &&
        !receive_frames(&relay->connection, handle_frame, relay))
        handle_disconnect(relay);
    for (int i = 0; i < slots->channels && !relay->paused; i++)
        if (channels[i].revents != 0) channel_work(&relay->streams.channels[i], channels[i].revents);
    relay->role->work(relay, channels + slots->channels, slots->extra);
    if (slots->pollfds[SLOT_LISTENER].revents != 0) accept_connection(relay);
}

/* Returns whether any empty buffer holds excess memory. If `shrink` is true, also frees that memory. */
static bool check_idle_buffers(struct relay *relay, bool shrink) {
    bool can_shrink = ring_can_shrink(&relay->connection.output);
    if (shrink) ring_shrink(&relay->connection.output);
    for (int i = 0; i < relay->streams.count; i++) {
        struct ring *in = &relay->streams.channels[i].sender.ring,
                    *out = &relay->streams.channels[i].receiver.ring;
        can_shrink |= ring_can_shrink(in) || ring_can_shrink(out);
        if (!shrink) continue;
        ring_shrink(in);
        ring_shrink(out);
    }
    return can_shrink;
}

static int poll_with_timeout(struct pollfd *pollfds, nfds_t count, long long timeout_us) {
    struct timespec timeout = {.tv_sec = timeout_us / 1000000, .tv_nsec = timeout_us % 1000000 * 1000};
    return ppoll(pollfds, count, timeout_us < 0 ? NULL : &timeout, NULL);
}

void relay_run(struct relay *relay) {
    static struct slots slots;
    long long idle_us = 0;
    for (;;) {
        relay_send(relay);
        fill_slots(relay, &slots);
        int count = SLOT_CHANNELS + slots.channels + slots.extra;
        bool can_shrink = check_idle_buffers(relay, false);
        long long timeout = relay->role->timeout_us(relay);
        if (can_shrink && (timeout < 0 || timeout > SHRINK_AFTER_US)) timeout = SHRINK_AFTER_US;
        int ready = poll_with_timeout(slots.pollfds, (nfds_t)count, timeout);
        idle_us = ready == 0 ? idle_us + timeout : 0;
        if (can_shrink && idle_us >= SHRINK_AFTER_US) check_idle_buffers(relay, true);
        if (ready < 0 && errno != EINTR)
            poll(NULL, 0, POLL_ERROR_DELAY_MS); /* avoids spinning, as when over RLIMIT_NOFILE */
        if (ready < 0)
            for (int i = 0; i < count; i++) slots.pollfds[i].revents = 0;
        handle_events(relay, &slots);
    }
}
