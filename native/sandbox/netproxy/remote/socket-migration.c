/*
 * Socket handover in krg-netproxy's remote endpoint. When a guest (a migrated process) leaves this node, this
 * module sends the buffered data of its connections to the home endpoint. For an arriving guest, the module
 * reconnects its Unix service connections. The helper krg-user-files passes in the guest's sockets and waits
 * for the result.
 *
 * The guest is frozen meanwhile. All packets between the guest's socket and its peer socket (the local
 * stand-in for the real peer) pass through this thread, so neither socket changes while both are being
 * inspected. A "flow" is one proxied connection. A service connection leads to a Unix socket on the home
 * node.
 */
#include "sandbox/netproxy/remote/socket-migration.h"

#include "base/io/root-socket.h"
#include "sandbox/common/migrated-socket.h"
#include "sandbox/netproxy/common/event-loop.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/common/tcp-relay.h"
#include "sandbox/netproxy/remote/direct-connections.h"
#include "sandbox/netproxy/remote/peer-socket.h"
#include "sandbox/netproxy/remote/services.h"

#include <errno.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 16 };

/* A departing guest's own socket, with the flow or port that belongs to the socket. */
struct outgoing_socket {
    struct departure departure;
    int socket;
    uint32_t flow;    /* flow ID; 0: the socket is a listening or UDP port */
    struct port port; /* only if `flow` is 0 */
    bool is_sent, is_confirmed;
    bool is_canceled; /* departure canceled: the unaccepted connection must be offered to the guest again */
    struct outgoing_socket *next;
};

/*
 * A krg-user-files process that waits until a process tree's sockets have been handed over to the home
 * endpoint, or until an arriving tree's service connections are restored.
 */
struct caller {
    struct event_handler handler;
    int fd, error;
    uint32_t tree_pid;
    struct caller *next;
};

static struct outgoing_socket *outgoing_sockets;
static struct caller *callers;
static struct event_handler listener_handler;
static int epoll_fd, listener;

static struct outgoing_socket *add_outgoing(uint32_t tree_pid, int socket) {
    struct outgoing_socket *outgoing = calloc(1, sizeof *outgoing);
    if (outgoing == NULL) kill_self();
    *outgoing = (struct outgoing_socket){
        .departure = {.tree_pid = tree_pid}, .socket = socket, .next = outgoing_sockets};
    return outgoing_sockets = outgoing;
}

static void remove_outgoing(struct outgoing_socket *outgoing) {
    struct outgoing_socket **at = &outgoing_sockets;
    while (*at != outgoing) at = &(*at)->next;
    *at = outgoing->next;
    close(outgoing->socket);
    free(outgoing);
}

static struct flow *find_service(uint32_t inode) {
    struct flow *flow = newest_flow();
    while (flow != NULL && service_inode(&flow->endpoints) != inode) flow = flow->older;
    return flow == NULL || !flow->is_answered ? NULL : flow;
}

static void resume_flow(struct flow *flow) {
    flow->tree_pid = 0;
    set_flow_paused(flow, false);
}

/*
 * Registers a departing connection and takes ownership of `socket`. For a Unix service connection, `service`
 * is the inode of the proxy's end; otherwise `service` is 0. Returns 0 or an errno.
 */
static int add_outgoing_connection(uint32_t tree_pid, int socket, uint32_t service, bool is_unaccepted) {
    struct endpoints endpoints;
    struct flow *flow = service != 0                                ? find_service(service)
                        : read_socket_endpoints(socket, &endpoints) ? find_flow_by_endpoints(&endpoints)
                                                                    : NULL;
    int error = flow == NULL || flow->is_aborted ? ENOTCONN
                : flow->direct_flow != 0         ? divert_connection(flow)
                                                 : 0;
    if (error != 0) {
        close(socket);
        return error;
    }
    /* The previous departure was rolled back, and the home endpoint's cancellation has not arrived yet. */
    if (flow->is_paused) resume_flow(flow);
    struct outgoing_socket *outgoing = add_outgoing(tree_pid, socket);
    outgoing->flow = flow->id;
    outgoing->departure.is_unaccepted = is_unaccepted;
    flow->tree_pid = tree_pid;
    flow->channel.write_paused = true;
    check_bypass(flow);
    return 0;
}

static int add_outgoing_port(uint32_t tree_pid, int socket) {
    struct port port;
    if (!read_socket_port(socket, &port)) {
        close(socket);
        return errno;
    }
    add_outgoing(tree_pid, socket)->port = port;
    return 0;
}

/* ---- data in the kernel's socket buffers ---- */

static uint64_t received_bytes(int socket) {
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 ? info.tcpi_bytes_received : 0;
}

/* Returns the number of bytes that were written to the flow's peer socket. */
static uint64_t delivered_bytes(const struct flow *flow) {
    return written_bytes(&flow->channel.receiver) + flow->bypassed_bytes;
}

static void send_unread(struct flow *flow, struct ring *unread) {
    unsigned char offset[8];
    for (size_t at = 0; at < unread->length || at == 0;) {
        size_t size = 0;
        const unsigned char *bytes = unread->length == 0 ? NULL : ring_span(unread, at, &size);
        if (size > CHUNK_BYTES) size = CHUNK_BYTES;
        write_u64(offset, at);
        link_send(&peer, MESSAGE_UNREAD, flow->id, offset, sizeof offset, bytes, size);
        at += size;
        if (unread->length == 0) break;
    }
}

/*
 * Collects the data that the guest has not read: first the receive queue of the guest's socket, then the
 * bytes that the peer socket has sent but the guest's socket had no space for. The caller frees the ring's
 * `data`.
 */
static struct ring gather_unread(const struct flow *flow, int socket) {
    struct ring unread = {0};
    int size = 0;
    bool is_service = flow->endpoints.local.family == FAMILY_UNIX; /* a Unix socket has no data in flight */
    uint64_t written = delivered_bytes(flow);
    uint64_t received = is_service ? written : received_bytes(socket);
    if (ioctl(socket, SIOCINQ, &size) == 0 && size > 0) {
        size_t capacity;
        ring_reserve(&unread, (size_t)size);
        ssize_t count =
            recv(socket, ring_free_span(&unread, &capacity), (size_t)size, MSG_PEEK | MSG_DONTWAIT);
        if (count > 0) ring_commit(&unread, (size_t)count);
    }
    if (received < written) append_unacknowledged(flow->channel.io.fd, (size_t)(written - received), &unread);
    return unread;
}

/*
 * Reads what the guest has written into the flow's buffer. Returns true when the guest's send queue is empty
 * and the buffered data is below MAX_QUEUED_BYTES. If the flow's peer socket is closed, returns true when the
 * guest's socket has received everything.
 */
static bool is_drained(struct flow *flow, int socket) {
    int unsent = 0;
    if (flow->channel.io.fd < 0) return received_bytes(socket) >= delivered_bytes(flow);
    flow->channel.read_drains = false; /* keep reading, to see EOF if it has arrived */
    channel_read(&flow->channel, MAX_QUEUED_BYTES);
    return flow->channel.sender.ring.length < MAX_QUEUED_BYTES &&
           (ioctl(socket, SIOCOUTQ, &unsent) != 0 || unsent == 0);
}

/*
 * Returns false while the guest has more bytes than the flow has delivered. That happens if a segment was
 * already inside the kernel when its direct connection was diverted. The sender retransmits the segment, and
 * the flow must deliver that copy here; otherwise the guest would get the bytes again on its next node.
 */
static bool has_caught_up(struct flow *flow, int socket) {
    if (flow->endpoints.local.family == FAMILY_UNIX || flow->channel.io.fd < 0) return true;
    if (received_data_bytes(socket) <= delivered_bytes(flow)) return true;
    flow->channel.write_paused = false;
    channel_work(&flow->channel, POLLOUT);
    flow->channel.write_paused = true;
    return false;
}

/*
 * Sends the flow's remaining data, its unread data and MESSAGE_DEPARTURE. Returns false, having sent nothing,
 * if the flow is not ready yet.
 */
static bool send_flow_departure(struct outgoing_socket *outgoing, struct flow *flow) {
    if (!flow->channel.sender.linked || !has_caught_up(flow, outgoing->socket) ||
        !is_drained(flow, outgoing->socket))
        return false;
    struct ring unread = gather_unread(flow, outgoing->socket);
    flush_flow(flow);
    send_unread(flow, &unread);
    free(unread.data);
    outgoing->departure.sent = sender_end(&flow->channel.sender);
    link_send(&peer, MESSAGE_DEPARTURE, flow->id, &outgoing->departure, sizeof outgoing->departure, NULL, 0);
    return true;
}

static bool send_departure(struct outgoing_socket *outgoing) {
    struct flow *flow = find_flow(outgoing->flow);
    if (!peer.is_established) return false;
    if (outgoing->flow != 0 && flow != NULL) return send_flow_departure(outgoing, flow);
    if (outgoing->flow != 0) return true; /* the flow has ended */
    link_send(&peer, MESSAGE_PORT_DEPARTURE, 0, &outgoing->departure, sizeof outgoing->departure,
              &outgoing->port, sizeof outgoing->port);
    return true;
}

/* ---- messages from the home endpoint ---- */

void handle_departure_ack(struct flow *flow) {
    for (struct outgoing_socket *at = outgoing_sockets; at != NULL; at = at->next) {
        if (at->flow != flow->id) continue;
        if (at->is_canceled) link_send(&peer, MESSAGE_DEPARTURE_CANCELED, flow->id, NULL, 0, NULL, 0);
        if (at->departure.is_unaccepted != 0) abort_flow(flow); /* only this process holds the guest's end */
        /* otherwise pause the flow: the close of the guest's old socket must not reach the home endpoint */
        else set_flow_paused(flow, true);
        return remove_outgoing(at);
    }
}

/* Returns true if a peer socket is still connecting to this port. */
static bool has_pending_connect(const struct port *port) {
    const struct flow *flow = newest_flow();
    while (flow != NULL && (flow->socket < 0 || flow->endpoints.local.port != port->address.port))
        flow = flow->older;
    return flow != NULL;
}

/*
 * Accepts the connections in the guest's accept queue and hands them over too, so that they are offered to
 * the guest on its next node.
 */
static void accept_backlog(const struct outgoing_socket *outgoing) {
    struct pollfd ready = {.fd = outgoing->socket, .events = POLLIN};
    while (outgoing->port.protocol == IPPROTO_TCP && poll(&ready, 1, 0) == 1) {
        int fd = accept4(outgoing->socket, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) return;
        add_outgoing_connection(outgoing->departure.tree_pid, fd, 0, true);
    }
}

void handle_port_departure_ack(struct reader *reader) {
    struct departure departure;
    struct port port;
    read_field(reader, &departure, sizeof departure);
    read_field(reader, &port, sizeof port);
    for (struct outgoing_socket *at = outgoing_sockets; reader->ok && at != NULL; at = at->next)
        if (at->flow == 0 && is_same_port(&at->port, &port)) at->is_confirmed = true;
}

/*
 * Completes one confirmed port departure to which no connect is in progress. Returns false if no port is
 * ready.
 */
static bool finish_outgoing_port(void) {
    struct outgoing_socket *at = outgoing_sockets;
    while (at != NULL && (!at->is_confirmed || has_pending_connect(&at->port))) at = at->next;
    if (at == NULL) return false;
    accept_backlog(at);
    remove_outgoing(at);
    return true;
}

void handle_home_cancellation(struct flow *flow) {
    const struct outgoing_socket *at = outgoing_sockets;
    while (at != NULL && at->flow != flow->id) at = at->next;
    /* The home endpoint confirms a departure before canceling it, so an unconfirmed departure is a newer one.
     */
    if (at == NULL) resume_flow(flow);
}

void resend_departures(void) {
    for (struct outgoing_socket *at = outgoing_sockets; at != NULL; at = at->next) at->is_sent = false;
}

/* ---- requests from krg-user-files ---- */

static bool has_outgoing_sockets(uint32_t tree_pid) {
    const struct outgoing_socket *at = outgoing_sockets;
    while (at != NULL && at->departure.tree_pid != tree_pid) at = at->next;
    return at != NULL;
}

/*
 * Returns true while the home endpoint has not answered for every service connection that the arriving tree
 * brought along.
 */
static bool has_incoming_services(uint32_t tree_pid) {
    const struct flow *flow = newest_flow();
    while (flow != NULL && (flow->tree_pid != tree_pid || flow->is_answered || flow->is_aborted))
        flow = flow->older;
    return flow != NULL;
}

void record_reconnect_error(uint32_t tree_pid, int error) {
    for (struct caller *at = callers; at != NULL; at = at->next)
        if (at->tree_pid == tree_pid) at->error = error;
}

static void reply_to_caller(struct caller *caller, int error) {
    struct caller **at = &callers;
    while (*at != caller) at = &(*at)->next;
    *at = caller->next;
    send_socket_result(caller->fd, error);
    epoll_ctl(epoll_fd, EPOLL_CTL_DEL, caller->fd, NULL);
    close(caller->fd);
    free(caller);
}

/*
 * Cancels the departure of one socket, and retracts the announcement to the home endpoint. For an unaccepted
 * connection, handle_departure_ack() does both later.
 */
static void cancel_outgoing(struct outgoing_socket *outgoing) {
    struct flow *flow = find_flow(outgoing->flow);
    struct departure no_departure = {0};
    if (outgoing->departure.is_unaccepted != 0 && flow != NULL) {
        outgoing->is_canceled = true;
        return;
    }
    if (flow != NULL) {
        resume_flow(flow);
        send_departure_canceled(flow);
    } else if (outgoing->flow == 0) {
        link_send(&peer, MESSAGE_PORT_DEPARTURE, 0, &no_departure, sizeof no_departure, &outgoing->port,
                  sizeof outgoing->port);
    }
    remove_outgoing(outgoing);
}

/* Cancels the departure of all sockets of the tree, after krg-user-files has disconnected. */
static void cancel_tree_departure(uint32_t tree_pid) {
    for (struct outgoing_socket *at = outgoing_sockets, *next; at != NULL; at = next) {
        next = at->next;
        if (at->departure.tree_pid == tree_pid) cancel_outgoing(at);
    }
}

static void handle_caller_event(struct event_handler *self, uint32_t events) {
    struct caller *caller = (struct caller *)self;
    if ((events & EPOLLHUP) == 0) return;
    cancel_tree_departure(caller->tree_pid);
    reply_to_caller(caller, ECANCELED);
}

bool advance_departures(void) {
    for (struct outgoing_socket *at = outgoing_sockets; at != NULL; at = at->next)
        if (!at->is_sent) at->is_sent = send_departure(at);
    while (finish_outgoing_port()) continue;
    for (struct caller *at = callers, *next; at != NULL; at = next) {
        next = at->next;
        if (!has_outgoing_sockets(at->tree_pid) && !has_incoming_services(at->tree_pid))
            reply_to_caller(at, at->error);
    }
    return callers != NULL;
}

/* Takes ownership of the connection `from`. */
static void add_caller(int from, uint32_t tree_pid) {
    struct caller *caller = calloc(1, sizeof *caller);
    if (caller == NULL) kill_self();
    *caller = (struct caller){
        .handler.handle = handle_caller_event, .fd = from, .tree_pid = tree_pid, .next = callers};
    callers = caller;
    struct epoll_event event = {.events = EPOLLHUP, .data.ptr = caller};
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, from, &event);
    schedule_tick_now();
}

static bool has_peer(int fd) {
    struct sockaddr_storage other;
    socklen_t size = sizeof other;
    return getpeername(fd, (void *)&other, &size) == 0;
}

/* Takes ownership of `fd`. Returns 0 or an errno. */
static int handle_migrating_socket(const struct migrated_socket *header, int fd) {
    if (header->peer != 0 && !has_peer(fd)) return reconnect_service(header->root_pid, header->peer, fd);
    return is_listening_socket(fd) ? add_outgoing_port(header->root_pid, fd)
                                   : add_outgoing_connection(header->root_pid, fd, header->peer, false);
}

static void handle_listener_event(struct event_handler *self, uint32_t events) {
    struct migrated_socket header;
    unsigned char *bytes;
    uint32_t tree_pid = 0;
    int fd, from = accept_root(listener);
    (void)self;
    (void)events;
    while (from >= 0 && receive_migrated_socket(from, &header, &fd, &bytes) == 0) {
        free(bytes);
        tree_pid = header.root_pid;
        if (fd < 0) return add_caller(from, tree_pid);
        if (send_socket_result(from, handle_migrating_socket(&header, fd)) != 0) break;
    }
    if (from < 0) return;
    close(from);
    cancel_tree_departure(tree_pid);
}

bool open_departure_listener(const char *address) {
    listener = listen_for_descriptors(address);
    return listener >= 0;
}

void watch_departure_listener(int loop_epoll_fd) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &listener_handler};
    epoll_fd = loop_epoll_fd;
    listener_handler.handle = handle_listener_event;
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, listener, &event);
}
