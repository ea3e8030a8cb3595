/*
 * The home endpoint of krg-netproxy (`krg-netproxy home`). The agent (krgd) starts one such process on the
 * home node for each user and remote node. The process owns the real sockets of that user's guests (processes
 * that run on the remote node), and relays each connection as a "flow" over a TLS link to the remote
 * endpoint. It runs with the user's credentials, so it can do nothing that the user's own programs could not
 * do. See docs/design/network-proxy.md.
 */
#include "sandbox/netproxy/home/home.h"

#include "base/privileges/privileges.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/netproxy/common/event-loop.h"
#include "sandbox/netproxy/common/listening-ports.h"
#include "sandbox/netproxy/common/syscalls.h"
#include "sandbox/netproxy/home/addresses.h"
#include "sandbox/netproxy/home/connect.h"
#include "sandbox/netproxy/home/file-barrier.h"
#include "sandbox/netproxy/home/flow-pairs.h"
#include "sandbox/netproxy/home/ping.h"
#include "sandbox/netproxy/home/port-conflicts.h"
#include "sandbox/netproxy/home/ports.h"
#include "sandbox/netproxy/home/services.h"
#include "sandbox/netproxy/home/socket-migration.h"
#include "transport/connections/acceptor.h"

#include <errno.h>
#include <linux/capability.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { POLL_INTERVAL_MS = 200, MIN_REFRESH_INTERVAL_MS = 2 };

/* Settings from the agent's LISTEN frame. */
static const NetproxyListen *config;
static bool is_configured;
static struct user user;

static struct event_handler listener_handler;
static struct acceptor acceptor;
static int epoll_fd;
static uint64_t session; /* session ID of the remote endpoint; 0: none has connected yet */

static void handle_config_frame(void *unused, const struct frame *frame) {
    (void)unused;
    if (frame->type == FRAME_SHUTDOWN) exit(0);
    if (frame->type != FRAME_LISTEN || is_configured) return;
    config = UNPACK_OR_EXIT(netproxy_listen, frame);
    if (!read_user(config->user, &user)) report_fatal(failure());
    is_configured = true;
}

/*
 * Returns true if a reader has taken data since the previous call. Counting the writes would not be enough,
 * because a full socket becomes writable only after a third of its send buffer has drained.
 */
static bool have_readers_advanced(void) {
    bool has_advanced = false;
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) {
        int queued;
        if (ioctl(flow->channel.io.fd, SIOCOUTQ, &queued) != 0) continue;
        uint64_t offset = written_bytes(&flow->channel.receiver) - (uint64_t)queued;
        has_advanced = has_advanced || offset != flow->drain_offset;
        flow->drain_offset = offset;
    }
    return has_advanced;
}

static void handle_shutdown(const struct frame *frame) {
    Shutdown *request = UNPACK_OR_EXIT(shutdown, frame);
    if (request->is_abandoned) {
        abort_all_flows();
        exit(0);
    }
    free_control(request);
    exit_when_drained(have_readers_advanced);
}

static void handle_agent_frame(void *unused, const struct frame *frame) {
    (void)unused;
    if (frame->type == FRAME_SHUTDOWN) handle_shutdown(frame);
    if (frame->type != FRAME_MIGRATION_END) return;
    MigrationEnd *end = UNPACK_OR_EXIT(migration_end, frame);
    for (size_t i = 0; i < end->n_pids; i++)
        finish_tree_migration(end->pids[i], end->arrival == ARRIVAL__ARRIVED);
    free_control(end);
}

static void handle_hello(struct reader *reader) {
    uint64_t remote_session = read_u64(reader);
    unsigned char bytes[8];
    if (remote_session != session && session != 0)
        abort_all_flows(); /* the remote endpoint has restarted and lost its flows */
    session = remote_session;
    write_u64(bytes, session);
    link_send(&peer, MESSAGE_HELLO, 0, bytes, sizeof bytes, NULL, 0);
    resync_flows();
    announce_adopted_ports();
    reannounce_pairs();
    send_addresses(true);
    report_status(FRAME_CONNECTED, NULL);
}

static void send_network_state(void) {
    send_addresses(false);
    send_used_ports();
}

/*
 * A query that is expensive for the kernel to answer. The remote endpoint may send the query at any rate, but
 * gets at most one reply per POLL_INTERVAL_MS.
 */
static struct throttled_query {
    void (*send_reply)(void);
    bool is_pending;
    long long replied_ms;
} services = {.send_reply = send_service_list}, used_ports = {.send_reply = send_network_state};

static void reply_if_due(struct throttled_query *query) {
    if (!query->is_pending || now_ms() - query->replied_ms < POLL_INTERVAL_MS) return;
    query->send_reply();
    query->is_pending = false;
    query->replied_ms = now_ms();
}

static void request_reply(struct throttled_query *query) {
    query->is_pending = true;
    reply_if_due(query);
}

static uint32_t pending_refresh; /* the ID of the latest unanswered MESSAGE_REFRESH_USED_PORTS; else 0 */

/* One scan answers all requests that have arrived. Returns false if a request must wait. */
static bool refresh_if_due(void) {
    static long long refreshed_ms;
    if (pending_refresh == 0) return true;
    if (now_ms() - refreshed_ms < MIN_REFRESH_INTERVAL_MS) return false;
    send_changed_used_ports();
    link_send(&peer, MESSAGE_REFRESH_USED_PORTS, pending_refresh, NULL, 0, NULL, 0);
    pending_refresh = 0;
    refreshed_ms = now_ms();
    return true;
}

/*
 * Handles a guest's request to connect. A request for an existing flow ID is a repetition after a
 * reconnection of the link, and is ignored.
 */
static void handle_connect(uint32_t id, struct reader *reader) {
    struct endpoints endpoints;
    read_field(reader, &endpoints, sizeof endpoints);
    struct flow *flow = reader->ok ? accept_flow(id, &endpoints) : NULL;
    if (flow == NULL) return;
    bool is_service = endpoints.remote.family == FAMILY_UNIX;
    if (is_service && bytes_left(reader) > 0) connect_service(flow, reader);
    else if (claim_socket(flow)) return;
    else if (is_service) answer_flow(flow, -1, ECONNREFUSED);
    else connect_flow(flow, epoll_fd);
}

/* Handles the reply to MESSAGE_ACCEPTED: the guest's listening socket has taken or refused the connection. */
static void handle_opened(uint32_t id, struct reader *reader) {
    struct flow *flow = find_flow(id);
    int error = (int)read_u32(reader);
    if (flow == NULL || !flow->is_initiator || flow->is_answered || !reader->ok) return;
    if (error == 0) start_flow(flow, flow->socket);
    else abort_flow(flow);
    pair_flow(flow);
}

/* A socket that has migrated keeps the program's own settings, which are more exact. */
static void handle_keepalive(const struct flow *flow, struct reader *reader) {
    enum { MAX_IDLE_S = 32767 }; /* the kernel's MAX_TCP_KEEPIDLE */
    const uint64_t requested_s = read_u64(reader);
    const int fd = flow->channel.io.fd, idle_s = requested_s < MAX_IDLE_S ? (int)requested_s : MAX_IDLE_S;
    int is_enabled = 1;
    getsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &is_enabled, &(socklen_t){sizeof is_enabled});
    if (!reader->ok || is_enabled != 0) return;
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
}

static void handle_message(enum message type, uint32_t id, struct reader *reader) {
    struct flow *flow = find_flow(id);
    switch (type) {
    case MESSAGE_HELLO: handle_hello(reader); break;
    case MESSAGE_CONNECT: handle_connect(id, reader); break;
    case MESSAGE_OPENED: handle_opened(id, reader); break;
    case MESSAGE_PORTS: handle_port_list(id, reader); break;
    case MESSAGE_PORTS_ADOPTED: confirm_adopted_ports(id); break;
    case MESSAGE_DATAGRAM: send_datagram(reader); break;
    case MESSAGE_SERVICES: request_reply(&services); break;
    case MESSAGE_ECHO: send_echo(reader, epoll_fd); break;
    case MESSAGE_USED_PORTS: request_reply(&used_ports); break;
    case MESSAGE_REFRESH_USED_PORTS:
        pending_refresh = id;
        if (!refresh_if_due()) schedule_tick_now();
        break;
    case MESSAGE_LOG: forward_log_message(reader); break;
    case MESSAGE_PORT_DEPARTURE: handle_port_departure(reader); break;
    case MESSAGE_KEEPALIVE:
        if (flow != NULL) handle_keepalive(flow, reader);
        break;
    case MESSAGE_UNREAD:
        if (flow != NULL) handle_unread(flow, reader);
        break;
    case MESSAGE_DEPARTURE:
        if (flow != NULL) handle_departure(flow, reader);
        break;
    case MESSAGE_DEPARTURE_CANCELED:
        if (flow != NULL) handle_departure_canceled(flow);
        break;
    default: handle_flow_message(type, id, reader); break;
    }
}

/* Only one remote endpoint is served at a time, so an authenticated connection replaces the current link. */
static void handle_listener_event(struct event_handler *self, uint32_t events) {
    struct secure_socket connection;
    (void)self;
    (void)events;
    while (acceptor_next(&acceptor, &connection, NULL, 0)) {
        link_open(&peer, &connection);
        watch_link();
    }
}

static int tick(void) {
    int next_ms = retry_service_connections();
    reply_if_due(&services);
    reply_if_due(&used_ports);
    poll_used_ports();
    announce_pairs();
    if (!refresh_if_due()) return MIN_REFRESH_INTERVAL_MS;
    return next_ms < POLL_INTERVAL_MS ? next_ms : POLL_INTERVAL_MS;
}

static void init_home(void) {
    if (!acceptor_open(&acceptor, config->transport, NETPROXY_SERVICE)) report_fatal(failure());
    if (config->sockets != NULL && !open_migration_listener(config->sockets))
        report_fatal("the address of the handover socket is already in use");
    if (config->file_barrier != NULL) connect_file_barrier(config->file_barrier);
    if (!init_listening_ports()) report_fatal("cannot list sockets: sock_diag is unavailable");
    if (!init_addresses()) report_fatal(failure());
    if (!init_port_conflicts()) report_fatal(failure());
    /* Keep CAP_NET_BIND_SERVICE for root, whose programs may listen on any port. */
    if (!switch_credentials(&user, user.uid == 0 ? 1ULL << CAP_NET_BIND_SERVICE : 0))
        report_fatal("cannot switch to the user's credentials");
    if (!allow_home_syscalls()) report_fatal(failure());
    epoll_fd = create_loop(handle_message, handle_agent_frame);
    acceptor_start(&acceptor);
    init_flows(epoll_fd, 1);
    watch_file_barrier(epoll_fd);
    set_output_hook(announce_pairs);
    init_ports(epoll_fd);
    init_log_forwarding(epoll_fd);
    if (config->sockets != NULL) watch_migration_listener(epoll_fd);
    listener_handler.handle = handle_listener_event;
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &listener_handler};
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, acceptor.ready_fd, &event);
    report_status(FRAME_LISTENING, NULL);
}

void run_home(void) {
    init_agent_link();
    serve_agent(handle_config_frame, &is_configured);
    init_home();
    run_loop(tick);
}
