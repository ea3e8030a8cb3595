/*
 * The remote endpoint of krg-netproxy (`krg-netproxy remote`). It provides the network of one sandbox: the
 * namespaces on a remote node in which one user's guests (migrated processes) run.
 *
 * The guests' packets arrive through a TUN device. A guest's SYN is answered only after the home endpoint has
 * made the real connection on the home node. The guest's TCP connection then terminates at a local "peer
 * socket", whose bytes are relayed as a "flow" over a TLS link to the home endpoint. See
 * docs/design/network-proxy.md.
 */
#include "sandbox/netproxy/remote/remote.h"

#include "base/io/sock-diag.h"
#include "base/privileges/privileges.h"
#include "base/process/proc.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/sandbox.h"
#include "sandbox/netproxy/common/event-loop.h"
#include "sandbox/netproxy/common/listening-ports.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/common/syscalls.h"
#include "sandbox/netproxy/common/tcp-relay.h"
#include "sandbox/netproxy/remote/addresses.h"
#include "sandbox/netproxy/remote/direct-connections.h"
#include "sandbox/netproxy/remote/guest-ports.h"
#include "sandbox/netproxy/remote/keepalive.h"
#include "sandbox/netproxy/remote/namespace.h"
#include "sandbox/netproxy/remote/nosuid-mounts.h"
#include "sandbox/netproxy/remote/peer-socket.h"
#include "sandbox/netproxy/remote/port-barrier.h"
#include "sandbox/netproxy/remote/port-reservations.h"
#include "sandbox/netproxy/remote/services.h"
#include "sandbox/netproxy/remote/socket-migration.h"
#include "sandbox/netproxy/remote/stale-connections.h"
#include "transport/connections/dialer.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <unistd.h>

enum { MAX_ADDRESSES = 64, PACKET_BATCH_SIZE = 64, MAX_DRAINED_PACKETS = 1000, TICK_MS = 20 };

/* Settings from the agent's CONNECT frame. */
static const NetproxyConnect *config;
static bool is_configured;
static size_t address_count; /* how many of `config->home_addresses` are used */

static struct dialer dialer;
static int epoll_fd;
static uint64_t session;
static struct network guest_network, peer_network;

static bool is_link_unreported; /* the home endpoint sent HELLO, and the agent has not been notified */

static void handle_config_frame(void *unused, const struct frame *frame) {
    (void)unused;
    if (frame->type == FRAME_SHUTDOWN) exit(0);
    if (frame->type != FRAME_CONNECT || is_configured) return;
    config = UNPACK_OR_EXIT(netproxy_connect, frame);
    address_count = config->n_home_addresses < MAX_ADDRESSES ? config->n_home_addresses : MAX_ADDRESSES;
    is_configured = true;
}

/*
 * Returns true while the home endpoint is connected and has not acknowledged all data. Only the home endpoint
 * sees whether a reader advances, and closes the link when it stops waiting.
 */
static bool has_undelivered_data(void) {
    const struct flow *flow = newest_flow();
    while (flow != NULL && flow->channel.sender.ring.length == 0) flow = flow->older;
    return flow != NULL && peer.is_established;
}

static void handle_shutdown(const struct frame *frame) {
    Shutdown *request = UNPACK_OR_EXIT(shutdown, frame);
    if (request->is_abandoned) exit(0); /* the home node's proxy is gone, so no flow can drain */
    free_control(request);
    exit_when_drained(has_undelivered_data);
}

static void handle_agent_frame(void *unused, const struct frame *frame) {
    (void)unused;
    if (frame->type == FRAME_SHUTDOWN) handle_shutdown(frame);
    if (frame->type == FRAME_REDIRECT) read_new_address(frame, &dialer.address);
}

/* ---- packets from guests ---- */

static bool is_home_address(const struct address *address) {
    char text[INET6_ADDRSTRLEN];
    if (address->family == 4 && address->bytes[0] == 127) return true;
    if (address->family == 6 && memcmp(address->bytes, &in6addr_loopback, 16) == 0) return true;
    inet_ntop(family_of(address), address->bytes, text, sizeof text);
    for (size_t i = 0; i < address_count; i++)
        if (strcmp(config->home_addresses[i], text) == 0) return true;
    return false;
}

/* Opens a flow for a guest's SYN. The SYN is stored in the flow until the home endpoint has connected. */
static void request_connection(const struct packet *packet) {
    struct flow *flow = initiate_flow(&packet->endpoints);
    if (flow == NULL) return;
    flow->packet_size = packet->raw_size < sizeof flow->packet ? packet->raw_size : sizeof flow->packet;
    memcpy(flow->packet, packet->raw, flow->packet_size);
    flow->port_report = latest_report();
}

static void handle_syn(const struct packet *packet) {
    struct flow *flow = find_flow_by_endpoints(&packet->endpoints);
    bool is_retransmission =
        flow != NULL && !flow->is_aborted && (flow->direct_flow == 0 || !end_superseded_connection(flow));
    if (!is_retransmission) request_connection(packet);
}

static void forward_datagram(enum message type, const struct packet *packet) {
    if (link_has_capacity(&peer)) /* otherwise drop it, as datagrams permit */
        link_send(&peer, type, 0, &packet->endpoints, sizeof packet->endpoints, packet->data, packet->size);
}

/* Delivers a datagram for a guest in this sandbox directly, and sends any other datagram home. */
static void handle_guest_datagram(const struct packet *packet, unsigned char *bytes, size_t size) {
    const struct endpoints *endpoints = &packet->endpoints;
    report_ports();
    if (is_home_address(&endpoints->remote) && has_port(IPPROTO_UDP, &endpoints->remote))
        return inject_packet(&guest_network, bytes, size);
    forward_datagram(MESSAGE_DATAGRAM, packet);
    /* The home endpoint binds the source port for the datagram, but the sender has closed its socket. */
    if (link_has_capacity(&peer) && !has_port(IPPROTO_UDP, &endpoints->local)) force_port_report();
}

static void handle_guest_packet(unsigned char *bytes, size_t size) {
    static struct reassembly reassembly;
    struct packet packet;
    if (add_fragment(&reassembly, bytes + TUN_HEADER_BYTES, size - TUN_HEADER_BYTES)) {
        bytes = reassembly.bytes;
        size = TUN_HEADER_BYTES + reassembly.size;
    }
    if (parse_echo(bytes + TUN_HEADER_BYTES, size - TUN_HEADER_BYTES, &packet))
        return forward_datagram(MESSAGE_ECHO, &packet);
    if (!parse_packet(bytes + TUN_HEADER_BYTES, size - TUN_HEADER_BYTES, &packet)) return;
    if (packet.protocol == IPPROTO_TCP) {
        if ((packet.flags & (FLAG_SYN | FLAG_ACK)) == FLAG_SYN) handle_syn(&packet);
        else if ((packet.flags & FLAG_SYN) == 0 || !deliver_direct_syn_ack(&packet))
            inject_packet(&peer_network, bytes, size);
    } else {
        handle_guest_datagram(&packet, bytes, size);
    }
}

/* Reads and forwards one packet from the namespace's TUN device. Returns false if no packet is waiting. */
static bool read_packet(const struct network *network) {
    static unsigned char packet[MAX_PACKET_BYTES];
    ssize_t size = read(network->tun, packet, sizeof packet);
    if (size <= TUN_HEADER_BYTES) return false;
    if (network == &guest_network) handle_guest_packet(packet, (size_t)size);
    else inject_packet(&guest_network, packet, (size_t)size);
    return true;
}

static void drain_packets(const struct network *network) {
    for (int left = MAX_DRAINED_PACKETS; left > 0 && read_packet(network); left--) continue;
}

static void drain_guest_packets(void) {
    drain_packets(&guest_network);
}

/*
 * Reads a batch of packets under sustained traffic. An isolated packet, such as a request, is read alone,
 * which saves a second read that would find nothing.
 */
static void handle_tun_event(struct event_handler *self, uint32_t events) {
    struct network *network = (struct network *)self;
    bool is_busy = loop_iterations() - network->last_iteration <= 1;
    (void)events;
    network->last_iteration = loop_iterations();
    for (int left = is_busy ? PACKET_BATCH_SIZE : 1; left > 0; left--)
        if (!read_packet(network)) return;
}

static void watch_network(struct network *network) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = network};
    network->handler.handle = handle_tun_event;
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, network->tun, &event);
}

/* ---- messages from the home endpoint ---- */

/*
 * Returns true if a guest has started to listen on the flow's destination while the home endpoint's refusal
 * was on its way. After listen(2) has returned, the port must not refuse a connection.
 */
static bool is_refusal_outdated(const struct flow *flow) {
    if (!is_home_address(&flow->endpoints.remote)) return false;
    report_ports();
    return flow->port_report != latest_report() && has_port(IPPROTO_TCP, &flow->endpoints.remote);
}

/*
 * Handles the result of the home endpoint's connect. For TCP, answers the guest's SYN with a SYN-ACK, a reset
 * or an ICMP error. After a timeout, the SYN gets no answer.
 */
static void handle_opened(uint32_t id, struct reader *reader) {
    static unsigned char response[512];
    struct flow *flow = find_flow(id);
    int error = (int)read_u32(reader);
    struct packet packet;
    uint32_t sequence;
    if (flow == NULL || !flow->is_initiator || flow->is_answered || !reader->ok) return;
    if (flow->endpoints.remote.family == FAMILY_UNIX) {
        if (error != 0) record_reconnect_error(flow->tree_pid, error);
        return handle_service_opened(flow, error);
    }
    if (!parse_packet(flow->packet, flow->packet_size, &packet)) return abort_flow(flow);
    if (error == 0) {
        if (getrandom(&sequence, sizeof sequence, 0) < 0) sequence = (uint32_t)now_us();
        int fd = create_peer_socket(&packet, sequence);
        if (fd < 0) return abort_flow(flow);
        start_flow(flow, fd);
        inject_packet(&guest_network, response, make_syn_ack(response, &packet, sequence));
        return;
    }
    if (error == ECONNREFUSED && is_refusal_outdated(flow)) request_connection(&packet);
    else if (error == ECONNREFUSED) inject_packet(&guest_network, response, make_reset(response, &packet));
    else if (error != ETIMEDOUT)
        inject_packet(&guest_network, response, make_unreachable(response, &packet, error));
    abort_flow(flow);
}

static void handle_connect_event(struct event_handler *self, uint32_t events) {
    struct flow *flow = (struct flow *)((char *)self - offsetof(struct flow, connect_handler));
    int error = 0, fd = flow->socket;
    socklen_t size = sizeof error;
    (void)events;
    if (fd < 0 || getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) return;
    epoll_ctl(epoll_fd, EPOLL_CTL_DEL, fd, NULL);
    flow->socket = -1;
    if (error != 0) close(fd);
    else enable_delayed_acks(fd);
    answer_flow(flow, error == 0 ? fd : -1, error);
}

/*
 * A client has connected to a guest's port on the home node. Connects a peer socket from the client's address
 * to the guest.
 */
static void handle_accepted(uint32_t id, struct reader *reader) {
    struct endpoints endpoints;
    read_field(reader, &endpoints, sizeof endpoints);
    struct flow *flow = reader->ok ? accept_flow(id, &endpoints) : NULL;
    if (flow == NULL) return;
    if (connect_directly(flow)) return drain_guest_packets(); /* relays the SYN-ACK */
    flow->socket = connect_peer_socket(&endpoints);
    if (flow->socket < 0) return answer_flow(flow, -1, errno);
    flow->connect_handler.handle = handle_connect_event;
    struct epoll_event event = {.events = EPOLLOUT | EPOLLONESHOT, .data.ptr = &flow->connect_handler};
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, flow->socket, &event);
    /*
     * Relay the three packets of the handshake now. If the client is a guest too, the next message completes
     * the client's connect(2), and the connection must be in the accept queue by then.
     */
    drain_packets(&peer_network);
    drain_packets(&guest_network);
    drain_packets(&peer_network);
}

static void handle_datagram(enum message type, struct reader *reader) {
    static unsigned char packet[MAX_PACKET_BYTES + 64];
    struct endpoints endpoints;
    read_field(reader, &endpoints, sizeof endpoints);
    if (!reader->ok || bytes_left(reader) > (endpoints.local.family == 4 ? 65507U : 65527U)) return;
    size_t size = bytes_left(reader);
    size = (type == MESSAGE_ECHO ? make_echo : make_datagram)(packet, &endpoints, reader->pos, size);
    inject_packet(&guest_network, packet, size);
}

/*
 * Turns a UDP delivery error into an ICMP message. The kernel finds the sender's socket from the quoted
 * headers, so the headers of the original datagram are rebuilt.
 */
static void handle_unreachable(struct reader *reader) {
    static unsigned char sent[128], response[512];
    struct packet packet;
    struct endpoints endpoints;
    int error = (int)read_u32(reader);
    read_field(reader, &endpoints, sizeof endpoints);
    if (!reader->ok || endpoints.local.family != endpoints.remote.family) return;
    const struct endpoints reversed = {endpoints.remote, endpoints.local};
    size_t size = make_datagram(sent, &reversed, NULL, 0);
    if (parse_packet(sent + TUN_HEADER_BYTES, size - TUN_HEADER_BYTES, &packet))
        inject_packet(&guest_network, response, make_unreachable(response, &packet, error));
}

/* Turns a failed ping into an ICMP error, as if a router on the path had sent the error. */
static void handle_echo_error(struct reader *reader) {
    static unsigned char sent[MAX_PACKET_BYTES + 64], response[512];
    struct packet packet;
    struct endpoints endpoints;
    int error = (int)read_u32(reader);
    read_field(reader, &endpoints, sizeof endpoints);
    if (!reader->ok || endpoints.local.family != endpoints.remote.family || bytes_left(reader) > 65507)
        return;
    struct endpoints reversed = {endpoints.remote, endpoints.local};
    reversed.local.port = endpoints.local.port; /* the echo identifier */
    size_t size = make_echo(sent, &reversed, reader->pos, bytes_left(reader));
    if (parse_echo(sent + TUN_HEADER_BYTES, size - TUN_HEADER_BYTES, &packet))
        inject_packet(&guest_network, response, make_unreachable(response, &packet, error));
}

static void handle_hello(struct reader *reader) {
    /* The home endpoint echoes our session ID. Any other ID means that it has none of our flows. */
    if (read_u64(reader) != session) abort_all_flows();
    resync_flows();
    resend_departures();
    resend_keepalive();
    acknowledge_log_messages(true);
    is_link_unreported = true;
}

static void handle_message(enum message type, uint32_t id, struct reader *reader) {
    struct flow *flow = find_flow(id);
    switch (type) {
    case MESSAGE_HELLO: handle_hello(reader); break;
    case MESSAGE_OPENED: handle_opened(id, reader); break;
    case MESSAGE_ACCEPTED: handle_accepted(id, reader); break;
    case MESSAGE_PORTS: handle_bound_ports(id, reader); break;
    case MESSAGE_UNBOUND_PORTS: handle_unbound_ports(id, reader); break;
    case MESSAGE_PORTS_ADOPTED:
        link_send(&peer, MESSAGE_PORTS_ADOPTED, id, NULL, 0, NULL, 0);
        force_port_report();
        break;
    case MESSAGE_DATAGRAM:
    case MESSAGE_ECHO: handle_datagram(type, reader); break;
    case MESSAGE_SERVICES: handle_service_list(reader); break;
    case MESSAGE_USED_PORTS: handle_used_ports(reader); break;
    case MESSAGE_ADDRESSES: handle_addresses(reader); break;
    case MESSAGE_ROUTES: handle_routes(reader); break;
    case MESSAGE_PAIRED: handle_paired(flow, reader); break;
    case MESSAGE_REFRESH_USED_PORTS: confirm_reservations(id); break;
    case MESSAGE_LOG: acknowledge_log_messages(false); break;
    case MESSAGE_UNREACHABLE: handle_unreachable(reader); break;
    case MESSAGE_ECHO_ERROR: handle_echo_error(reader); break;
    case MESSAGE_PORT_DEPARTURE: handle_port_departure_ack(reader); break;
    case MESSAGE_DEPARTURE:
        if (flow != NULL) handle_departure_ack(flow);
        break;
    case MESSAGE_DEPARTURE_CANCELED:
        if (flow != NULL) handle_home_cancellation(flow);
        else link_send(&peer, MESSAGE_RESET, id, NULL, 0, NULL, 0);
        break;
    default: handle_flow_message(type, id, reader); break;
    }
}

/* ---- link to the home endpoint ---- */

/* Sends this endpoint's session ID, after the TLS handshake has completed. */
static void send_hello(void) {
    unsigned char bytes[8];
    write_u64(bytes, session);
    watch_link();
    link_send(&peer, MESSAGE_HELLO, 0, bytes, sizeof bytes, NULL, 0);
    force_port_report(); /* must precede the connection requests that have waited for the link */
}

static void handle_dial_event(struct event_handler *self, uint32_t events) {
    (void)self;
    (void)events;
    schedule_tick_now();
}

/* Advances the connection attempt to the home endpoint, unless the link is open. */
static void dial(void) {
    static struct event_handler handler = {.handle = handle_dial_event};
    struct secure_socket connection;
    if (peer.fd >= 0) return;
    if (dialer_advance(&dialer, &connection)) {
        link_open(&peer, &connection);
        return send_hello();
    }
    const char *error = dialer_new_error(&dialer);
    if (error != NULL) report_status_text(FRAME_DISCONNECTED, error);
    struct epoll_event event = {.events = (uint32_t)dialer.wanted.events | EPOLLONESHOT,
                                .data.ptr = &handler};
    if (dialer.wanted.fd >= 0 && epoll_ctl(epoll_fd, EPOLL_CTL_MOD, dialer.wanted.fd, &event) != 0)
        epoll_ctl(epoll_fd, EPOLL_CTL_ADD, dialer.wanted.fd, &event);
}

static int tick(void) {
    dial();
    poll_guest_ports();
    poll_direct_connections();
    poll_keepalive();
    answer_barrier_requests();
    request_used_ports();
    /*
     * Report the link only after the list of Unix services has arrived, so that a guest that starts now finds
     * all services of the home node.
     */
    if (poll_services(epoll_fd) && is_link_unreported) report_status(FRAME_CONNECTED, NULL);
    else if (is_link_unreported) return 1;
    is_link_unreported = false;
    /*
     * Forward the peer sockets' pending packets first. A peer socket is already connected before the
     * handshake's last packet creates the guest's end of the connection, and a departing guest must have
     * received that packet.
     */
    drain_packets(&peer_network);
    return advance_departures() ? 1 : TICK_MS;
}

/*
 * Enters the sandbox's network namespace. Without a sandbox, creates a new namespace, which other processes
 * can then join.
 */
static void enter_network(void) {
    int netns_fd =
        config->sandbox_holder == NULL ? -1 : open_holder_file(config->sandbox_holder, "ns/net", O_RDONLY);
    if ((config->sandbox_holder == NULL ? unshare(CLONE_NEWNET) : setns(netns_fd, CLONE_NEWNET)) != 0)
        report_fatal("cannot enter the sandbox's network namespace");
    if (netns_fd >= 0) close(netns_fd);
}

/* Leaves the guests' network namespace for that of the peer sockets. Returns false after fail(). */
static bool open_peers(void) {
    bool has_direct_path;
    int diag_fd = open_sock_diag();
    if (diag_fd < 0) return fail("cannot list sockets: %m");
    if (!open_peer_network(&peer_network, &has_direct_path)) return false;
    if (has_direct_path) enable_direct_connections(&guest_network, &peer_network, diag_fd);
    else close(diag_fd);
    return true;
}

static void handle_address_helper_exit(struct event_handler *self, uint32_t events) {
    (void)self;
    (void)events;
    report_fatal("the address helper has exited");
}

/* Only root can start another helper, so the endpoint exits with the helper, and the agent restarts both. */
static void watch_address_helper(void) {
    static struct event_handler handler = {.handle = handle_address_helper_exit};
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, address_helper_socket(),
              &(struct epoll_event){EPOLLHUP, {.ptr = &handler}});
}

/*
 * Performs the setup that needs root, and then drops privileges. The order matters: each socket belongs to
 * the network namespace (the node's or the sandbox's) that is current when the socket is opened.
 */
static void init_remote(void) {
    static const struct user UNPRIVILEGED_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    if (!dialer_init(&dialer, config->transport, NETPROXY_SERVICE)) report_fatal(failure());
    dialer_keep_socket(&dialer);
    if (config->sockets != NULL && !open_departure_listener(config->sockets))
        report_fatal("the address of the handover socket is already in use");
    if (config->sandbox_holder != NULL) init_services(config->sandbox_holder, config->serves_root);
    else if (!enter_nosuid_mounts()) report_fatal(failure());
    enter_network();
    if (!open_reconnect_listener() || !open_barrier_socket())
        report_fatal("the socket name krg-netproxy is already in use in the sandbox");
    if (!init_listening_ports() || !init_keepalive())
        report_fatal("cannot list sockets: sock_diag is unavailable");
    if (!start_port_holder(config->mapped_uid)) report_fatal("cannot fork");
    int holder = config->sandbox_holder == NULL ? start_namespace_holder() : atoi(config->sandbox_holder);
    long long start_ticks = read_start_ticks(holder);
    if (holder < 0 || !open_guest_network(&guest_network, config->home_addresses, address_count) ||
        !follow_home_addresses())
        report_fatal(failure());
    /* After the routes exist, so that a guest can reconnect as soon as its connection fails. */
    if (config->is_restart) abort_stale_connections();
    if (!open_peers()) report_fatal(failure());
    while (session == 0)
        if (getrandom(&session, sizeof session, 0) < 0) report_fatal("cannot generate random bytes");
    if (!switch_credentials(&UNPRIVILEGED_USER, 1ULL << CAP_NET_ADMIN))
        report_fatal("cannot drop root privileges");
    if (!allow_remote_syscalls()) report_fatal(failure());
    peer.keeps_descriptor = true;
    epoll_fd = create_loop(handle_message, handle_agent_frame);
    /* The home endpoint resets a killed predecessor's flows by ID, which must not hit a new flow. */
    init_flows(epoll_fd, (uint32_t)session & ~1U);
    set_output_hook(report_ports);
    if (config->sockets != NULL) watch_departure_listener(epoll_fd);
    watch_barrier_socket(epoll_fd, drain_guest_packets);
    watch_address_helper();
    watch_network(&guest_network);
    watch_network(&peer_network);
    report_status(FRAME_SANDBOX,
                  CONTROL(sandbox_ready, .holder_pid = (uint32_t)holder, .holder_start_ticks = start_ticks,
                          .has_proxy_pid = true, .proxy_pid = (uint32_t)getpid()));
}

void run_remote(void) {
    init_agent_link();
    serve_agent(handle_config_frame, &is_configured);
    init_remote();
    run_loop(tick);
}
