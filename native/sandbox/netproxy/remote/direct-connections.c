/* TCP connections between two guests that stay inside the kernel. See direct-connections.h. */
#include "sandbox/netproxy/remote/direct-connections.h"

#include "base/io/sock-diag.h"
#include "base/system/clock.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/remote/peer-socket.h"

#include <errno.h>
#include <linux/tcp.h>
#include <unistd.h>

/* TCP states. Their header conflicts with linux/tcp.h, which has the complete struct tcp_info. */
enum { ESTABLISHED = 1, SYN_SENT, SYN_RECV, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT = 8, LAST_ACK, LISTEN, CLOSING };
enum { TIME_WAIT_TIMER = 3 /* idiag_timer of the remains of a closed socket */, LOOKUPS_PER_MS = 5 };

static const struct network *guest_network, *peer_network;
static int guest_diag_fd = -1;
static unsigned char segment[128];

void enable_direct_connections(const struct network *guests, const struct network *peers, int diag_fd) {
    guest_network = guests;
    peer_network = peers;
    guest_diag_fd = diag_fd;
}

static struct endpoints reverse(const struct endpoints *endpoints) {
    return (struct endpoints){endpoints->remote, endpoints->local};
}

/* ---- the guests' sockets ---- */

struct guest_socket {
    uint8_t state; /* 0: the socket no longer exists */
    struct tcp_info info;
};

static void read_guest_socket(void *context, const struct nlmsghdr *response) {
    struct guest_socket *socket = context;
    const struct inet_diag_msg *message = NLMSG_DATA(response);
    size_t size;
    /* Without a connected socket, the kernel's lookup finds the listener. */
    if (message->idiag_state == LISTEN || message->idiag_timer == TIME_WAIT_TIMER) return;
    socket->state = message->idiag_state;
    const void *info = find_attribute(response, sizeof *message, INET_DIAG_INFO, &size);
    if (info != NULL) memcpy(&socket->info, info, size < sizeof socket->info ? size : sizeof socket->info);
}

static struct guest_socket find_guest_socket(const struct flow *flow) {
    struct guest_socket socket = {0};
    struct inet_diag_req_v2 request = connection_request(&flow->endpoints);
    request.idiag_ext = 1 << (INET_DIAG_INFO - 1);
    query_socket(guest_diag_fd, &request, sizeof request, read_guest_socket, &socket);
    return socket;
}

static bool has_received_fin(uint8_t state) {
    return state == CLOSE_WAIT || state == LAST_ACK || state == CLOSING;
}

uint64_t received_data_bytes(int socket) {
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size);
    return info.tcpi_bytes_received - has_received_fin(info.tcpi_state);
}

/* ---- opening ---- */

/* Matches the BPF program's test for a local destination, and requires a local source too. */
static bool are_both_local(const struct endpoints *endpoints) {
    const uint8_t *local = endpoints->local.bytes, *remote = endpoints->remote.bytes;
    return endpoints->local.family == 4 && endpoints->remote.family == 4 &&
           ((local[0] == 127 && remote[0] == 127) || memcmp(local, remote, 4) == 0);
}

/* A peer socket of an earlier connection may still have the addresses, and would divert the segments. */
static bool has_no_peer_socket(const struct flow *flow) {
    int fd = create_placeholder_socket(&flow->endpoints);
    if (fd >= 0) close(fd);
    return fd >= 0;
}

/*
 * Delivers a copy of the SYN or SYN-ACK with only the options that a peer socket can continue. Timestamps,
 * ECN, Fast Open and Multipath TCP are thus not negotiated.
 */
static void deliver_handshake(struct flow *sender, const struct packet *packet) {
    sender->handshake = (struct syn_fields){.sequence = packet->sequence,
                                            .mss = packet->mss,
                                            .window_scale = packet->window_scale,
                                            .has_sack = packet->has_sack};
    inject_packet(guest_network, segment, make_plain_handshake(segment, packet));
}

bool connect_directly(struct flow *server) {
    struct packet syn;
    if (guest_diag_fd < 0 || !are_both_local(&server->endpoints)) return false;
    const struct endpoints reversed = reverse(&server->endpoints);
    struct flow *client = find_flow_by_endpoints(&reversed);
    if (client == NULL || !client->is_initiator || client->is_answered || client->is_aborted ||
        !parse_packet(client->packet, client->packet_size, &syn) || syn.window_scale < 0 ||
        !has_no_peer_socket(client) || !has_no_peer_socket(server))
        return false;
    client->direct_flow = server->id;
    server->direct_flow = client->id;
    client->is_answered = true;
    answer_flow(server, -1, 0);
    deliver_handshake(client, &syn);
    return true;
}

bool deliver_direct_syn_ack(const struct packet *packet) {
    struct flow *server = find_flow_by_endpoints(&packet->endpoints);
    if (server == NULL || server->direct_flow == 0) return false;
    const struct flow *client = find_flow(server->direct_flow);
    if (client != NULL && packet->ack == client->handshake.sequence + 1) deliver_handshake(server, packet);
    return true;
}

/* ---- closing ---- */

/* Sends the resets immediately, so that the home endpoint frees the addresses before any later message. */
static void end_flows(struct flow *flow) {
    struct flow *flows[] = {flow, find_flow(flow->direct_flow)};
    for (int i = 0; i < 2 && flows[i] != NULL; i++) {
        flows[i]->direct_flow = 0;
        link_send(&peer, MESSAGE_RESET, flows[i]->id, NULL, 0, NULL, 0);
        abort_flow(flows[i]);
    }
}

bool end_superseded_connection(struct flow *flow) {
    if (find_guest_socket(flow).state != SYN_SENT) return false;
    end_flows(flow);
    return true;
}

static int open_connections; /* as of the last check */

void end_closed_connections(void) {
    open_connections = 0;
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) {
        if (flow->direct_flow == 0) continue;
        const struct flow *other = find_flow(flow->direct_flow);
        if (other != NULL && !flow->is_initiator) continue; /* checked with the client's flow */
        if (other == NULL || (find_guest_socket(flow).state == 0 && find_guest_socket(other).state == 0))
            end_flows(flow);
        else open_connections++;
    }
}

void poll_direct_connections(void) {
    static long long checked_ms;
    if (now_ms() - checked_ms <= open_connections / LOOKUPS_PER_MS) return;
    end_closed_connections();
    checked_ms = now_ms();
}

/* ---- diverting ---- */

/* One end of a direct connection, at the moment of the diversion. */
struct end {
    struct flow *flow;
    bool is_closed;    /* the guest's socket no longer exists */
    bool has_fin;      /* the guest's socket has received EOF */
    uint64_t received; /* data bytes that the guest's socket has received */
    int peer_socket;
};

/* Returns false for a socket whose handshake is unfinished. */
static bool read_end(struct end *end, const struct guest_socket *socket) {
    end->is_closed = socket->state == 0;
    end->has_fin = has_received_fin(socket->state);
    end->received = socket->info.tcpi_bytes_received - end->has_fin;
    return socket->state != SYN_SENT && socket->state != SYN_RECV;
}

/* Reads both ends. Returns false unless ends[0] is connected, and ends[1] is connected or has sent EOF. */
static bool read_ends(struct end *ends) {
    const struct guest_socket own = find_guest_socket(ends[0].flow), other = find_guest_socket(ends[1].flow);
    if (!read_end(&ends[0], &own) || !read_end(&ends[1], &other) || ends[0].is_closed) return false;
    /* A client's count of acknowledged bytes includes its SYN. */
    if (ends[1].is_closed) ends[1].received = own.info.tcpi_bytes_acked - ends[0].flow->is_initiator;
    return !ends[1].is_closed || ends[0].has_fin;
}

/* Returns the sequence number of the next data byte from `sender` that `receiver` expects. */
static uint32_t next_sequence(const struct end *sender, const struct end *receiver) {
    return sender->flow->handshake.sequence + 1 + (uint32_t)receiver->received;
}

/*
 * Creates the peer socket that replaces `other` for the guest of `end`. Every byte keeps its sequence number,
 * so TCP's retransmission repairs whatever was in flight during the diversion.
 */
static bool open_peer_socket(struct end *end, const struct end *other) {
    const struct syn_fields *guest = &end->flow->handshake, *replaced = &other->flow->handshake;
    const struct packet syn = {.endpoints = end->flow->endpoints,
                               .sequence = next_sequence(end, other) - 1,
                               .mss = guest->mss,
                               .window_scale = guest->window_scale,
                               .has_sack = guest->has_sack && replaced->has_sack};
    end->peer_socket = continue_peer_socket(&syn, next_sequence(other, end) - 1, replaced->window_scale);
    return end->peer_socket >= 0;
}

/* Starts relaying for one end, and repeats the events that neither guest would send again. */
static void start_relaying(const struct end *end, const struct end *other) {
    enum { PEER_WINDOW_BYTES = 65535 };
    struct flow *flow = end->flow;
    flow->direct_flow = 0;
    if (end->is_closed) {
        close_channel(&flow->channel);
        return schedule_flow(flow);
    }
    const struct endpoints to_peer = reverse(&flow->endpoints);
    uint32_t sent = next_sequence(end, other), received = next_sequence(other, end);
    flow->bypassed_bytes = end->received;
    activate_peer_socket(end->peer_socket);
    if (end->has_fin) shutdown(end->peer_socket, SHUT_WR);
    if (other->has_fin)
        inject_packet(peer_network, segment, make_ack(segment, &to_peer, sent, received, 0, FLAG_FIN));
    /* Acknowledge what the other guest has received, and reopen the window if that guest had closed it. */
    inject_packet(guest_network, segment,
                  make_ack(segment, &flow->endpoints, received + end->has_fin, sent + other->has_fin,
                           PEER_WINDOW_BYTES >> other->flow->handshake.window_scale, 0));
    start_flow(flow, end->peer_socket);
}

int divert_connection(struct flow *flow) {
    struct end ends[] = {{.flow = flow, .peer_socket = -1},
                         {.flow = find_flow(flow->direct_flow), .peer_socket = -1}};
    if (ends[1].flow == NULL || ends[1].flow->is_aborted || flow->handshake.window_scale < 0 ||
        ends[1].flow->handshake.window_scale < 0)
        return ENOTCONN;
    /*
     * The placeholder diverts the segments while the byte counts are read. The segments wait in the TUN
     * device until both peer sockets exist, and one of the three sockets exists at every moment.
     */
    int placeholder = create_placeholder_socket(&ends[1].flow->endpoints);
    if (placeholder < 0) return errno;
    int error = !read_ends(ends) ? ENOTCONN : open_peer_socket(&ends[0], &ends[1]) ? 0 : errno;
    close(placeholder);
    if (error != 0) return error;
    if (!ends[1].is_closed && !open_peer_socket(&ends[1], &ends[0])) {
        error = errno;
        close(ends[0].peer_socket); /* still in repair mode, so no segment is sent */
        return error;
    }
    start_relaying(&ends[0], &ends[1]);
    start_relaying(&ends[1], &ends[0]);
    return 0;
}
