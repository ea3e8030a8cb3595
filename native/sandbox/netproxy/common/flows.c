/*
 * Flows of krg-netproxy, used by both the home endpoint and the remote endpoint. A flow is one proxied
 * connection of a guest (a process that runs away from its home node). This module relays bytes between each
 * flow's local socket and the TLS link to the other endpoint. Bytes are numbered and stay buffered until
 * acknowledged, so flows survive a reconnection of the link.
 *
 * `parity` is 1 in the home endpoint and even in the remote endpoint, so that the home endpoint assigns odd
 * flow IDs and the remote endpoint assigns even IDs.
 */
#include "sandbox/netproxy/common/flows.h"

#include "base/system/clock.h"
#include "sandbox/netproxy/common/tcp-relay.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/*
 * The low 16 bits of a flow ID are its index in flow_table. The high 16 bits distinguish flows that reuse an
 * index.
 */
enum { MAX_FLOWS = 1 << 16, MAX_DATA_BYTES = 1 << 16 };

struct link peer = {.fd = -1};

static struct flow *flow_table[MAX_FLOWS], *newest_entry;
static struct flow *send_queue_head, **send_queue_tail = &send_queue_head;
static uint32_t parity, last_id;
static int loop_epoll_fd, reset_count;
/*
 * On the remote node, a reset waits this long for pending data to reach the guest's socket. The limit ensures
 * that a guest that does not read still gets the reset.
 */
static const int RESET_GRACE_MS = 1000;
/*
 * ACK_DELAY_MS is the maximum delay of an acknowledgment. ack_delayed_since_ms is the time when the oldest
 * waiting acknowledgment was delayed, or 0 if none is waiting.
 */
static const int ACK_DELAY_MS = 5;
static long long ack_delayed_since_ms;

static void (*output_hook)(void);
static bool has_new_output; /* a local socket has connected, sent data or closed since the hook last ran */

void set_output_hook(void (*hook)(void)) {
    output_hook = hook;
}

void init_flows(int epoll_fd, uint32_t first_id) {
    loop_epoll_fd = epoll_fd;
    parity = last_id = first_id;
}

struct flow *find_flow(uint32_t id) {
    struct flow *flow = flow_table[id % MAX_FLOWS];
    return flow != NULL && flow->id == id ? flow : NULL;
}

struct flow *newest_flow(void) {
    return newest_entry;
}

struct flow *find_flow_by_endpoints(const struct endpoints *endpoints) {
    struct flow *flow = newest_entry;
    while (flow != NULL && !are_same_endpoints(&flow->endpoints, endpoints)) flow = flow->older;
    return flow;
}

/*
 * Reads from a Unix socket. Descriptors (SCM_RIGHTS) cannot be relayed to another node. From Linux 6.16 on,
 * disable_fd_passing() gives the sender EPERM. On older kernels this read fails instead, which ends the
 * connection.
 */
static ssize_t read_without_fds(struct channel *channel, void *buffer, size_t size) {
    struct iovec part = {buffer, size};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
    ssize_t count = recvmsg(channel->io.fd, &message, MSG_DONTWAIT);
    if (count < 0 || (message.msg_flags & MSG_CTRUNC) == 0) return count;
    errno = EPERM;
    return -1;
}

static ssize_t write_without_fds(struct channel *channel, const void *buffer, size_t size) {
    return fdio_write(&channel->io, buffer, size);
}

static const struct channel_operations unix_operations = {.read = read_without_fds,
                                                          .write = write_without_fds};

static void handle_flow_event(struct event_handler *self, uint32_t events);

static struct flow *make_flow(uint32_t id, const struct endpoints *endpoints) {
    struct flow *flow = calloc(1, sizeof *flow);
    if (flow == NULL) kill_self();
    flow->handler.handle = handle_flow_event;
    flow->id = id;
    flow->endpoints = *endpoints;
    flow->socket = flow->watched_fd = -1;
    flow->channel = (struct channel){.kind = KIND_SOCK,
                                     .directions = DIRECTION_IN | DIRECTION_OUT,
                                     .operations = endpoints->remote.family == FAMILY_UNIX ? &unix_operations
                                                                                           : &tcp_operations,
                                     .io = {.fd = -1, .private_fd = -1},
                                     .sender = {.exists = true, .linked = true},
                                     .receiver = {.exists = true}};
    flow->older = newest_entry;
    if (newest_entry != NULL) newest_entry->newer = flow;
    return flow_table[id % MAX_FLOWS] = newest_entry = flow;
}

struct flow *initiate_flow(const struct endpoints *endpoints) {
    for (int tries = 0; tries < MAX_FLOWS / 2; tries++) {
        last_id += 2;
        if (last_id == 0) last_id = 2; /* ID 0 means "no flow" */
        if (flow_table[last_id % MAX_FLOWS] != NULL) continue;
        struct flow *flow = make_flow(last_id, endpoints);
        flow->is_initiator = has_new_output = true;
        schedule_flow(flow);
        return flow;
    }
    return NULL;
}

struct flow *accept_flow(uint32_t id, const struct endpoints *endpoints) {
    if (id == 0 || id % 2 == parity % 2 || flow_table[id % MAX_FLOWS] != NULL) return NULL;
    return make_flow(id, endpoints);
}

void schedule_flow(struct flow *flow) {
    if (flow->is_queued) return;
    flow->is_queued = true;
    flow->next_queued = NULL;
    *send_queue_tail = flow;
    send_queue_tail = &flow->next_queued;
}

/*
 * Removes the flow's socket from epoll explicitly. Closing is not enough: epoll(7) keeps reporting a socket
 * while any process still has it open.
 */
static void unwatch_flow(struct flow *flow) {
    int fd = flow->watched_fd >= 0 ? flow->watched_fd : flow->channel.io.fd;
    if (flow->is_watched && fd >= 0) epoll_ctl(loop_epoll_fd, EPOLL_CTL_DEL, fd, NULL);
    flow->is_watched = false;
    if (flow->watched_fd >= 0) close(flow->watched_fd);
    flow->watched_fd = -1;
}

void update_flow_watch(struct flow *flow) {
    struct pollfd wanted = channel_poll(&flow->channel);
    if (is_awaited_by_partner(flow)) wanted.events |= POLLOUT;
    struct epoll_event event = {.events = (uint32_t)wanted.events, .data.ptr = flow};
    if ((wanted.events & POLLIN) != 0) event.events |= EPOLLRDHUP;
    if (flow->channel.io.fd < 0 || flow->is_paused) {
        unwatch_flow(flow);
        return;
    }
    /*
     * The channel code closes its descriptor without notice. A shared socket would then stay in the epoll
     * set, with a pointer to a flow that is about to be freed, so a shared socket is watched only by a
     * duplicate.
     */
    if (flow->is_shared && flow->watched_fd < 0) {
        unwatch_flow(flow);
        flow->watched_fd = fcntl(flow->channel.io.fd, F_DUPFD_CLOEXEC, 0);
        if (flow->watched_fd < 0) return abort_flow(flow);
    }
    int fd = flow->is_shared ? flow->watched_fd : flow->channel.io.fd;
    /*
     * epoll reports errors and hangups endlessly even with an empty event mask, so a socket that waits for no
     * event is removed from the set.
     */
    int action = wanted.fd < 0 ? EPOLL_CTL_DEL : flow->is_watched ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;
    bool needs_update = flow->is_watched ? wanted.fd < 0 || event.events != flow->events : wanted.fd >= 0;
    if (needs_update) epoll_ctl(loop_epoll_fd, action, fd, &event);
    flow->is_watched = wanted.fd >= 0;
    flow->events = event.events;
}

void set_reset_on_close(struct flow *flow, bool is_enabled) {
    const struct linger linger = {.l_onoff = is_enabled};
    if (flow->resets_on_close == is_enabled) return;
    setsockopt(socket_of_flow(flow), SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
    flow->resets_on_close = is_enabled;
}

static void open_flow(struct flow *flow, int fd) {
    static const int ENABLED = 1;
    flow->socket = -1;
    fdio_adopt(&flow->channel.io, fd);
    flow->channel.io.socket = true;
    if (flow->endpoints.remote.family == FAMILY_UNIX) disable_fd_passing(fd);
    else setsockopt(fd, SOL_SOCKET, SO_OOBINLINE, &ENABLED, sizeof ENABLED);
    if (parity == 1 && flow->channel.operations == &tcp_operations) set_reset_on_close(flow, true);
    update_flow_watch(flow);
}

void answer_flow(struct flow *flow, int fd, int error) {
    flow->is_answered = true;
    flow->error = error;
    if (fd >= 0) open_flow(flow, fd);
    schedule_flow(flow);
}

void start_flow(struct flow *flow, int fd) {
    flow->is_answered = true;
    open_flow(flow, fd);
    schedule_flow(flow);
}

void attach_flow_socket(struct flow *flow, int fd) {
    flow->is_shared = true;
    open_flow(flow, fd);
    channel_work(&flow->channel, POLLOUT); /* write the data buffered so far */
    close_finished(&flow->channel);
    update_flow_watch(flow);
    schedule_flow(flow);
}

void detach_flow(struct flow *flow) {
    unwatch_flow(flow);
    fdio_close(&flow->channel.io);
    flow->is_aborted = true;
    schedule_flow(flow);
}

void set_flow_paused(struct flow *flow, bool paused) {
    flow->is_paused = flow->channel.read_paused = flow->channel.write_paused = paused;
    if (!paused && flow->is_peer_read_closed) stop_sender(&flow->channel);
    if (!paused) channel_work(&flow->channel, POLLIN | POLLOUT);
    if (!paused) close_finished(&flow->channel);
    update_flow_watch(flow);
    schedule_flow(flow);
}

void send_departure_canceled(struct flow *flow) {
    flow->has_canceled_departure = true;
    link_send(&peer, MESSAGE_DEPARTURE_CANCELED, flow->id, NULL, 0, NULL, 0);
}

/* Closes the flow's socket so that the other side of the socket gets a TCP reset. */
static void reset_socket_now(struct flow *flow) {
    static const struct linger ABORTIVE_CLOSE = {.l_onoff = 1};
    int fd = socket_of_flow(flow);
    if (fd < 0) return;
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &ABORTIVE_CLOSE, sizeof ABORTIVE_CLOSE);
    if (flow->socket >= 0) {
        epoll_ctl(loop_epoll_fd, EPOLL_CTL_DEL, fd, NULL); /* other processes may still hold the socket */
        close(fd);
    } else {
        fdio_close(&flow->channel.io);
    }
    flow->socket = -1;
}

void abort_flow(struct flow *flow) {
    flow->is_aborted = true;
    reset_socket_now(flow);
    schedule_flow(flow);
}

void abort_all_flows(void) {
    for (struct flow *flow = newest_entry; flow != NULL; flow = flow->older) abort_flow(flow);
}

static void free_ring(struct ring *ring) {
    free(ring->data);
    *ring = (struct ring){0};
}

static void free_flow(struct flow *flow) {
    if (flow->reset_deadline_ms != 0) reset_count--;
    unpair_flow(flow);
    reset_socket_now(flow);
    unwatch_flow(flow);
    free_ring(&flow->channel.sender.ring);
    free_ring(&flow->channel.receiver.ring);
    free_ring(&flow->unread);
    if (flow->older != NULL) flow->older->newer = flow->newer;
    if (flow->newer != NULL) flow->newer->older = flow->older;
    else newest_entry = flow->older;
    flow_table[flow->id % MAX_FLOWS] = NULL;
    free(flow);
}

/* Returns true if the flow's socket reports an error, as opposed to an orderly close. */
static bool has_error(const struct flow *flow) {
    int error = 0;
    socklen_t size = sizeof error;
    return flow->channel.io.fd >= 0 &&
           getsockopt(flow->channel.io.fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 && error != 0;
}

static void handle_flow_event(struct event_handler *self, uint32_t events) {
    struct flow *flow = (struct flow *)self;
    const struct sender *sender = &flow->channel.sender;
    uint64_t previous_end = sender_end(sender) + sender->eof;
    if ((events & EPOLLERR) != 0 && has_error(flow)) flow->channel.failed = true;
    /* After a hangup, EOF follows the data, so one read is not enough. */
    flow->channel.read_drains = (events & (EPOLLRDHUP | EPOLLHUP)) == 0;
    channel_work(&flow->channel, (short)events);
    if (sender_end(sender) + sender->eof != previous_end) has_new_output = true;
    if ((events & (EPOLLOUT | EPOLLERR | EPOLLHUP)) != 0) end_bypass_wait(flow->partner);
    update_flow_watch(flow);
    schedule_flow(flow);
}

/* Returns true when both directions of the flow have ended and both endpoints have been informed. */
static bool is_finished(const struct flow *flow) {
    const struct sender *sender = &flow->channel.sender;
    const struct receiver *receiver = &flow->channel.receiver;
    return (sender->reader_closed || flow->is_eof_acked) &&
           (receiver->reader_closed ? receiver->hup_sent : flow->is_eof_ack_sent);
}

static void send_offset(const struct flow *flow, enum message type, uint64_t offset) {
    unsigned char bytes[8];
    write_u64(bytes, offset);
    link_send(&peer, type, flow->id, bytes, sizeof bytes, NULL, 0);
}

static void send_resync(struct flow *flow) {
    send_offset(flow, MESSAGE_RESYNC, flow->channel.receiver.received);
    flow->is_resync_sent = true;
}

void handle_flow_message(enum message type, uint32_t id, struct reader *reader) {
    struct flow *flow = find_flow(id);
    uint64_t offset = type == MESSAGE_READ_CLOSED || type == MESSAGE_RESET ? 0 : read_u64(reader);
    if (flow == NULL || !reader->ok) {
        /*
         * Messages for a flow that has ended here can arrive until the other endpoint learns of the end.
         * Ignore them, but answer a RESYNC with a RESET.
         */
        if (type == MESSAGE_RESYNC) link_send(&peer, MESSAGE_RESET, id, NULL, 0, NULL, 0);
        return;
    }
    struct receiver *receiver = &flow->channel.receiver;
    if (type == MESSAGE_DATA) {
        /* Skip empty data, which the shared channel code would treat as a terminal's end-of-input mark. */
        if (bytes_left(reader) > 0) receiver_accept(receiver, offset, reader->pos, bytes_left(reader));
        channel_work(&flow->channel, POLLOUT);
        /*
         * Abort the flow if the other endpoint exceeds its window, which only a malicious endpoint does.
         * Bytes that the guest wrote on an earlier node, before a migration, do not count.
         */
        size_t queued_bytes = receiver->ring.length;
        if (queued_bytes > receiver->received) queued_bytes = (size_t)receiver->received;
        if (queued_bytes > MAX_QUEUED_BYTES + WINDOW_BYTES) return abort_flow(flow);
    } else if (type == MESSAGE_URGENT && offset >= receiver->received) {
        flow->urgent_in = (struct urgent_mark){flow->channel.operations == &tcp_operations, offset};
    } else if (type == MESSAGE_ACK) {
        flow->is_eof_acked = offset == sender_end(&flow->channel.sender) + 1;
        sender_acknowledged(&flow->channel.sender, offset - flow->is_eof_acked);
    } else if (type == MESSAGE_RESYNC) {
        sender_rewind(&flow->channel.sender, offset);
        flow->channel.sender.linked = true;
        /* A flow that was still opening here at the reconnection was already open at the other endpoint. */
        if (!flow->is_resync_sent) send_resync(flow);
    } else if (type == MESSAGE_EOF && receiver->received == offset) {
        receiver->eof = true;
        if (!flow->is_paused) close_finished(&flow->channel);
    } else if (type == MESSAGE_READ_CLOSED) {
        flow->is_peer_read_closed = true;
        if (!flow->is_paused) stop_sender(&flow->channel);
    } else if (type == MESSAGE_RESET && parity == 1) {
        /*
         * The home endpoint ignores a reset of a paused flow: the connection is being kept for the guest's
         * socket on the next node. Any other reset frees the addresses before the next message is handled.
         */
        if (!flow->is_paused) abort_flow(flow);
    } else if (type == MESSAGE_RESET) {
        if (flow->reset_deadline_ms == 0) reset_count++;
        flow->reset_deadline_ms = now_ms() + RESET_GRACE_MS;
    }
    update_flow_watch(flow);
    schedule_flow(flow);
}

void resync_flows(void) {
    for (struct flow *flow = newest_entry; flow != NULL; flow = flow->older) {
        bool is_open = flow->is_answered && flow->error == 0;
        flow->is_resync_sent = false;
        if (is_open) send_resync(flow);
        if (flow->has_canceled_departure && flow->tree_pid == 0) send_departure_canceled(flow);
        flow->channel.sender.linked = !is_open;
        flow->channel.sender.eof_sent = false;
        flow->channel.receiver.hup_sent = false;
        /* The last acknowledgment may have been lost, and the sender may be waiting for it. */
        flow->channel.receiver.ack_due = true;
        flow->is_eof_ack_sent = false;
        flow->is_open_sent = false;
        schedule_flow(flow);
    }
}

/*
 * Sends the request that opens the flow, or the reply to that request. The home endpoint requests with
 * MESSAGE_ACCEPTED (a client has connected to a guest's port), and the remote endpoint with MESSAGE_CONNECT
 * (a guest is connecting).
 */
static void send_open_message(struct flow *flow) {
    unsigned char error[4];
    enum message request_type = parity == 1 ? MESSAGE_ACCEPTED : MESSAGE_CONNECT;
    size_t name_size = flow->endpoints.remote.family == FAMILY_UNIX ? flow->packet_size : 0;
    if (flow->is_open_sent || (!flow->is_initiator && !flow->is_answered)) return;
    write_u32(error, (uint32_t)flow->error);
    if (!flow->is_initiator) link_send(&peer, MESSAGE_OPENED, flow->id, error, sizeof error, NULL, 0);
    else if (!flow->is_answered)
        link_send(&peer, request_type, flow->id, &flow->endpoints, sizeof flow->endpoints, flow->packet,
                  name_size);
    flow->is_open_sent = true;
}

/*
 * Returns how many bytes may be sent now. Data carried over from a migration can exceed the other endpoint's
 * window, so the window is enforced here. A flow whose guest is leaving the node ignores the window and sends
 * everything.
 */
static size_t sendable_bytes(const struct flow *flow) {
    const struct sender *sender = &flow->channel.sender;
    uint64_t end = sender_end(sender), window_end = sender->base + WINDOW_BYTES;
    if (flow->tree_pid == 0 && end > window_end) end = window_end;
    return end > sender->sent ? (size_t)(end - sender->sent) : 0;
}

/* Sends at most one DATA message, followed by EOF if due. Returns true if more data can be sent now. */
static bool send_flow_data(struct flow *flow) {
    struct sender *sender = &flow->channel.sender;
    if (!sender->linked || sender->reader_closed) return false;
    size_t left = sendable_bytes(flow);
    if (left > 0) {
        unsigned char offset[8];
        size_t size;
        const unsigned char *data = ring_span(&sender->ring, (size_t)(sender->sent - sender->base), &size);
        if (size > left) size = left;
        if (size > MAX_DATA_BYTES) size = MAX_DATA_BYTES;
        if (flow->urgent_out.is_set && flow->urgent_out.offset - sender->sent < size)
            send_offset(flow, MESSAGE_URGENT, flow->urgent_out.offset);
        write_u64(offset, sender->sent);
        link_send(&peer, MESSAGE_DATA, flow->id, offset, sizeof offset, data, size);
        sender->sent += size;
    }
    if (sender->sent < sender_end(sender)) return sendable_bytes(flow) > 0;
    /* The local connection was reset. Abort the flow only after all earlier data has been acknowledged. */
    if (flow->channel.failed && sender->eof) {
        flow->is_aborted = sender->ring.length == 0;
        return false;
    }
    if (sender->eof && !sender->eof_sent) send_offset(flow, MESSAGE_EOF, sender_end(sender));
    sender->eof_sent = sender->eof;
    return false;
}

/*
 * Returns true if the acknowledgment can wait. Every message wakes the other endpoint, so in request-response
 * traffic the acknowledgment is sent together with the response.
 */
static bool can_delay_ack(const struct flow *flow) {
    const struct sender *sender = &flow->channel.sender;
    const struct receiver *receiver = &flow->channel.receiver;
    bool has_data = sender->linked && !sender->reader_closed && sendable_bytes(flow) > 0;
    return !has_data && !receiver->ack_due && receiver->unacknowledged < MAX_DATA_BYTES;
}

int send_delayed_acks(void) {
    if (ack_delayed_since_ms == 0) return -1;
    long long left_ms = ack_delayed_since_ms + ACK_DELAY_MS - now_ms();
    if (left_ms > 0) return (int)left_ms;
    ack_delayed_since_ms = 0;
    for (struct flow *flow = newest_entry; flow != NULL; flow = flow->older) {
        if (!flow->has_delayed_ack) continue;
        flow->channel.receiver.ack_due = true;
        schedule_flow(flow);
    }
    return 0;
}

/*
 * Sends the flow's pending control messages and at most one DATA message. Returns true if more data can be
 * sent now.
 */
static bool send_flow(struct flow *flow) {
    struct receiver *receiver = &flow->channel.receiver;
    send_open_message(flow);
    if (!flow->is_answered || flow->error != 0) return false;
    /*
     * In acknowledgments, EOF counts as one extra byte. Bytes that the guest wrote on an earlier node are not
     * acknowledged, because the current remote endpoint did not send them.
     */
    bool is_end = receiver->eof && receiver->ring.length == 0 && !flow->is_eof_ack_sent;
    bool is_from_this_node = receiver->ring.length <= receiver->received;
    bool needs_ack = is_from_this_node && is_ack_due(receiver);
    flow->has_delayed_ack = !is_end && needs_ack && can_delay_ack(flow);
    if (flow->has_delayed_ack) {
        if (ack_delayed_since_ms == 0) ack_delayed_since_ms = now_ms();
    } else {
        if (is_end || needs_ack) send_offset(flow, MESSAGE_ACK, written_bytes(receiver) + is_end);
        receiver->ack_due = false;
        receiver->unacknowledged = 0;
    }
    flow->is_eof_ack_sent = flow->is_eof_ack_sent || is_end;
    if (receiver->reader_closed && !receiver->hup_sent)
        link_send(&peer, MESSAGE_READ_CLOSED, flow->id, NULL, 0, NULL, 0);
    receiver->hup_sent = receiver->reader_closed;
    return send_flow_data(flow);
}

void flush_flow(struct flow *flow) {
    flow->channel.receiver.ack_due = true;
    while (send_flow(flow)) continue;
}

/*
 * Carries out pending resets once the socket's send queue is empty or the grace period has expired. An
 * immediate reset would discard data that has not yet reached the guest's socket.
 */
static void finish_resets(void) {
    for (struct flow *flow = reset_count > 0 ? newest_entry : NULL; flow != NULL; flow = flow->older) {
        int unsent = 0;
        if (flow->reset_deadline_ms == 0 || flow->is_aborted) continue;
        if (flow->channel.io.fd >= 0) ioctl(flow->channel.io.fd, SIOCOUTQ, &unsent);
        if (unsent == 0 || now_ms() >= flow->reset_deadline_ms) abort_flow(flow);
    }
}

void send_scheduled_flows(void) {
    finish_resets();
    if (has_new_output && output_hook != NULL) output_hook();
    has_new_output = false;
    while (send_queue_head != NULL && link_has_capacity(&peer)) {
        struct flow *flow = send_queue_head;
        send_queue_head = flow->next_queued;
        if (send_queue_head == NULL) send_queue_tail = &send_queue_head;
        flow->is_queued = false;
        check_bypass(flow);
        bool more = !flow->is_aborted && send_flow(flow);
        if (flow->is_aborted) link_send(&peer, MESSAGE_RESET, flow->id, NULL, 0, NULL, 0);
        bool refused = !flow->is_initiator && flow->is_answered && flow->error != 0;
        if (flow->is_aborted || refused || (flow->is_answered && is_finished(flow))) free_flow(flow);
        else if (more) schedule_flow(flow);
        else update_flow_watch(flow);
    }
}
