/* Finds and announces the connections between two guests of one sandbox. See flow-pairs.h. */
#include "sandbox/netproxy/home/flow-pairs.h"

#include "sandbox/netproxy/common/sockets.h"

#include <linux/sockios.h>
#include <linux/tcp.h>
#include <sys/ioctl.h>

static bool has_unannounced;

/* Returns the number of bytes that the socket has not sent, or -1 while sent bytes are unacknowledged. */
static int64_t unsent_bytes(int fd) {
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    bool is_known = getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_unacked == 0;
    return is_known ? (int64_t)info.tcpi_notsent_bytes : -1;
}

/*
 * Returns the number of bytes that were written to the socket `from` and not yet read from its peer `to`, or
 * -1 while bytes are moving between the two queues.
 */
static int64_t queued_bytes(int from, int to) {
    struct pollfd urgent = {.fd = to, .events = POLLPRI}; /* SIOCINQ may stop at an urgent byte */
    int64_t unsent = unsent_bytes(from);
    int unread;
    if (unsent < 0 || ioctl(to, SIOCINQ, &unread) != 0 || poll(&urgent, 1, 0) != 0) return -1;
    return unsent_bytes(from) == unsent ? unsent + unread : -1;
}

/*
 * Tells the remote endpoint at which offset the flow's bytes arrive in the partner. Returns false to be
 * called again.
 */
static bool announce(struct flow *flow) {
    struct flow *partner = flow->partner;
    const struct receiver *receiver = &flow->channel.receiver;
    unsigned char payload[12];
    if (flow->is_aborted || partner->is_aborted || receiver->eof || receiver->reader_closed ||
        partner->channel.sender.reader_closed || socket_of_flow(flow) < 0 || socket_of_flow(partner) < 0)
        return true; /* no more data will pass */
    int64_t queued = queued_bytes(socket_of_flow(flow), socket_of_flow(partner));
    if (queued < 0 || flow->is_paused || partner->is_paused) return false;
    flush_flow(partner); /* the remote endpoint must know both flows */
    flush_flow(flow);
    write_u64(write_u32(payload, partner->id),
              sender_end(&partner->channel.sender) + (uint64_t)queued - written_bytes(receiver));
    link_send(&peer, MESSAGE_PAIRED, flow->id, payload, sizeof payload, NULL, 0);
    return true;
}

static void announce_if_due(struct flow *flow) {
    if (flow->partner == NULL || flow->pairing.is_announced) return;
    flow->pairing.is_announced = announce(flow);
    has_unannounced = has_unannounced || !flow->pairing.is_announced;
}

/* Reads the addresses of the flow's real socket. The guest may see another local address. */
static bool read_real_endpoints(struct flow *flow) {
    if (flow->real_endpoints.local.family != 0) return true;
    return flow->endpoints.local.family != FAMILY_UNIX && socket_of_flow(flow) >= 0 &&
           read_socket_endpoints(socket_of_flow(flow), &flow->real_endpoints);
}

void pair_flow(struct flow *flow) {
    if (flow->partner != NULL || flow->is_aborted || !read_real_endpoints(flow)) return;
    const struct endpoints reversed = {flow->real_endpoints.remote, flow->real_endpoints.local};
    for (struct flow *other = newest_flow(); other != NULL; other = other->older) {
        if (other == flow || other->partner != NULL || other->is_aborted || !read_real_endpoints(other) ||
            !are_same_endpoints(&other->real_endpoints, &reversed))
            continue;
        flow->partner = other;
        other->partner = flow;
        announce_if_due(flow);
        announce_if_due(other);
        return;
    }
}

void announce_pairs(void) {
    if (!has_unannounced) return;
    has_unannounced = false;
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) announce_if_due(flow);
}

void reannounce_pairs(void) {
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older)
        flow->pairing.is_announced = false;
    has_unannounced = true;
}
