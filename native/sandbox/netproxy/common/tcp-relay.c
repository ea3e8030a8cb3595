/* Urgent data, and the bypass between two guests of one sandbox, in krg-netproxy. See tcp-relay.h. */
#include "sandbox/netproxy/common/tcp-relay.h"

#include <errno.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

enum { BYPASS_CHUNK_BYTES = 1 << 16, BYPASS_BATCH_SIZE = 4 };

static struct flow *flow_of(struct channel *channel) {
    return (struct flow *)(void *)((char *)channel - offsetof(struct flow, channel));
}

/*
 * Returns false with EAGAIN if nothing can be read. Otherwise sets `*is_urgent` if the next byte is urgent.
 * The socket has SO_OOBINLINE, and a read stops before an urgent byte unless the read starts there.
 */
static bool inspect_input(int fd, bool *is_urgent) {
    struct pollfd state = {.fd = fd, .events = POLLIN | POLLPRI};
    int is_at_mark = 0;
    if (poll(&state, 1, 0) != 1) {
        errno = EAGAIN;
        return false;
    }
    *is_urgent = (state.revents & POLLPRI) != 0 && ioctl(fd, SIOCATMARK, &is_at_mark) == 0 && is_at_mark != 0;
    return true;
}

static ssize_t send_bytes(int fd, const void *bytes, size_t size, bool is_urgent) {
    return send(fd, bytes, is_urgent ? 1 : size, MSG_DONTWAIT | MSG_NOSIGNAL | (is_urgent ? MSG_OOB : 0));
}

bool has_urgent_data(const struct flow *flow) {
    return flow->urgent_in.is_set ||
           (flow->urgent_out.is_set && flow->urgent_out.offset >= flow->channel.sender.base);
}

/* ---- the bypass ---- */

static bool is_settled(const struct flow *flow) {
    return flow->tree_pid == 0 && !flow->is_paused && !flow->is_aborted && flow->reset_deadline_ms == 0;
}

/* Returns how many bytes from the flow are still on their way to the partner, through the home node. */
static int64_t bytes_in_transit(const struct flow *flow) {
    return (int64_t)(sender_end(&flow->channel.sender) + flow->pairing.offset_shift -
                     written_bytes(&flow->partner->channel.receiver));
}

static bool can_bypass(const struct flow *flow) {
    const struct flow *partner = flow->partner;
    return flow->pairing.has_bypass && is_settled(flow) && is_settled(partner) && !partner->channel.failed &&
           !partner->channel.receiver.reader_closed && !partner->channel.receiver.eof &&
           bytes_in_transit(flow) >= 0;
}

static bool is_partner_ready(const struct flow *flow) {
    return flow->partner->channel.io.fd >= 0 && bytes_in_transit(flow) == 0;
}

bool is_awaited_by_partner(const struct flow *flow) {
    return flow->partner != NULL && flow->partner->pairing.is_waiting && is_partner_ready(flow->partner);
}

static ssize_t wait_for_partner(struct flow *flow) {
    flow->pairing.is_waiting = flow->channel.read_paused = true;
    update_flow_watch(flow->partner);
    errno = EAGAIN;
    return -1;
}

void end_bypass_wait(struct flow *flow) {
    if (flow == NULL || !flow->pairing.is_waiting) return;
    flow->pairing.is_waiting = false;
    flow->channel.read_paused = flow->is_paused;
    update_flow_watch(flow);
}

void check_bypass(struct flow *flow) {
    if (flow->partner == NULL) return;
    if (!can_bypass(flow)) end_bypass_wait(flow);
    if (!can_bypass(flow->partner)) end_bypass_wait(flow->partner);
}

void unpair_flow(struct flow *flow) {
    struct flow *partners[] = {flow, flow->partner};
    for (int i = 0; i < 2 && partners[1] != NULL; i++) {
        end_bypass_wait(partners[i]);
        partners[i]->pairing = (struct pairing){0};
    }
    if (partners[1] != NULL) partners[0]->partner = partners[1]->partner = NULL;
}

void handle_paired(struct flow *flow, struct reader *reader) {
    /* The kernel doubles this size. The connection then buffers about as much as a loopback connection. */
    static const int SEND_BUFFER_BYTES = 1 << 20;
    struct flow *partner = find_flow(read_u32(reader));
    uint64_t offset_shift = read_u64(reader);
    if (!reader->ok || flow == NULL || partner == NULL || partner == flow ||
        flow->channel.operations != &tcp_operations || partner->channel.operations != &tcp_operations)
        return;
    if (flow->partner != partner) {
        unpair_flow(flow);
        unpair_flow(partner);
    }
    flow->partner = partner;
    partner->partner = flow;
    flow->pairing.has_bypass = true;
    flow->pairing.offset_shift = offset_shift;
    setsockopt(socket_of_flow(partner), SOL_SOCKET, SO_SNDBUFFORCE, &SEND_BUFFER_BYTES,
               sizeof SEND_BUFFER_BYTES);
}

/*
 * Moves data to the partner's socket, consuming only what that socket accepts. Returns 0 at EOF, which
 * travels through the home node, and otherwise -1 with errno.
 */
static ssize_t read_into_partner(struct flow *flow) {
    static unsigned char bytes[BYPASS_CHUNK_BYTES];
    struct flow *partner = flow->partner;
    int fd = flow->channel.io.fd;
    bool is_urgent;
    for (int left = BYPASS_BATCH_SIZE; left > 0 && inspect_input(fd, &is_urgent); left--) {
        ssize_t size = recv(fd, bytes, sizeof bytes, MSG_PEEK | MSG_DONTWAIT);
        if (size <= 0) return size;
        if (!is_partner_ready(flow)) return wait_for_partner(flow);
        ssize_t sent = send_bytes(partner->channel.io.fd, bytes, (size_t)size, is_urgent);
        if (sent < 0 && errno == EAGAIN) return wait_for_partner(flow);
        if (sent < 0) { /* the partner's guest has closed or reset the connection */
            partner->channel.failed = true;
            break;
        }
        partner->bypassed_bytes += (uint64_t)sent;
        recv(fd, bytes, (size_t)sent, MSG_TRUNC | MSG_DONTWAIT);
    }
    errno = EAGAIN;
    return -1;
}

/* ---- channel operations ---- */

static ssize_t read_tcp(struct channel *channel, void *buffer, size_t size) {
    struct flow *flow = flow_of(channel);
    bool is_urgent;
    if (can_bypass(flow)) return read_into_partner(flow);
    if (!inspect_input(channel->io.fd, &is_urgent)) return -1;
    if (is_urgent) flow->urgent_out = (struct urgent_mark){true, sender_end(&channel->sender)};
    return fdio_read(&channel->io, buffer, size);
}

static ssize_t write_tcp(struct channel *channel, const void *buffer, size_t size) {
    struct urgent_mark *mark = &flow_of(channel)->urgent_in;
    uint64_t distance = mark->is_set ? mark->offset - written_bytes(&channel->receiver) : UINT64_MAX;
    ssize_t count = send_bytes(channel->io.fd, buffer, distance < size ? distance : size, distance == 0);
    if (distance == 0 && count > 0) mark->is_set = false;
    return count;
}

static void end_tcp_output(struct channel *channel) {
    set_reset_on_close(flow_of(channel), false);
}

const struct channel_operations tcp_operations = {
    .read = read_tcp, .write = write_tcp, .end_output = end_tcp_output};
