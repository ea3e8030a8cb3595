/*
 * Socket handover in krg-netproxy's home endpoint, for process trees that migrate to or from the remote node
 * that this endpoint serves. The real sockets never leave the home node; only the process that holds them
 * changes. The helper krg-user-files carries the descriptors between the holders.
 *
 * "Incoming" sockets belong to a tree that is arriving on the remote node, and a "departure" is a tree that
 * is leaving that node. A guest is a migrated process, and a flow is one proxied connection. See
 * docs/design/network-proxy.md.
 */
#include "sandbox/netproxy/home/socket-migration.h"

#include "base/io/root-socket.h"
#include "sandbox/common/migrated-socket.h"
#include "sandbox/netproxy/common/event-loop.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/common/tcp-relay.h"
#include "sandbox/netproxy/home/flow-pairs.h"
#include "sandbox/netproxy/home/ports.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

/*
 * Limit on the unread data of one connection. The value exceeds what the connection's sockets and queues can
 * hold.
 */
enum { MAX_UNREAD_BYTES = 32 << 20 };

/* A connection of a process that is migrating to the remote node. */
struct incoming_socket {
    struct migrated_socket header;
    int fd;
    struct endpoints endpoints;
    uint32_t flow;        /* ID of the flow that claimed the socket; 0: unclaimed */
    unsigned char *bytes; /* the unread data, followed by the unsent data */
    size_t peeked;        /* trailing unread bytes that are still in the socket */
    struct incoming_socket *next;
};

static struct incoming_socket *incoming_sockets;
static struct event_handler listener_handler;
static int listener;

/* ---- arriving process trees ---- */

/*
 * Copies the socket's receive queue without consuming it, so that the data can be sent ahead and the guest
 * finds it on resuming. The total is limited to WINDOW_BYTES. Otherwise a process that never reads
 * would carry more data with every migration.
 */
static bool peek_unread(struct incoming_socket *incoming) {
    int size = 0;
    size_t before = incoming->header.unread, after = incoming->header.unsent;
    struct pollfd urgent = {.fd = incoming->fd, .events = POLLPRI}; /* a copy would lose the urgent mark */
    if (incoming->header.peer != 0 || before >= WINDOW_BYTES || ioctl(incoming->fd, SIOCINQ, &size) != 0 ||
        size <= 0 || (poll(&urgent, 1, 0) == 1 && (urgent.revents & POLLPRI) != 0))
        return true;
    if ((size_t)size > WINDOW_BYTES - before) size = (int)(WINDOW_BYTES - before);
    unsigned char *bytes = malloc(before + (size_t)size + after);
    if (bytes == NULL) return false;
    ssize_t count = recv(incoming->fd, bytes + before, (size_t)size, MSG_PEEK | MSG_DONTWAIT);
    if (count < 0) count = 0;
    if (before > 0) memcpy(bytes, incoming->bytes, before);
    if (after > 0) memcpy(bytes + before + count, incoming->bytes + before, after);
    free(incoming->bytes);
    incoming->bytes = bytes;
    incoming->header.unread += (uint32_t)count;
    incoming->peeked = (size_t)count;
    return true;
}

/* Determines the addresses by which the restored guest will claim the connection. */
static bool read_incoming_endpoints(struct incoming_socket *incoming) {
    const struct migrated_socket *header = &incoming->header;
    if (header->peer == 0) return read_socket_endpoints(incoming->fd, &incoming->endpoints);
    incoming->endpoints.remote = service_address(header->root_pid, header->peer);
    return true;
}

static bool matches_request(const struct incoming_socket *incoming, const struct endpoints *endpoints) {
    if (incoming->flow != 0 || incoming->header.is_unaccepted != 0) return false;
    return incoming->header.peer != 0 ? is_same_address(&incoming->endpoints.remote, &endpoints->remote)
                                      : are_same_endpoints(&incoming->endpoints, endpoints);
}

/* Takes ownership of `fd` and `bytes`. Returns 0 or an errno. */
static int add_incoming_socket(const struct migrated_socket *header, int fd, unsigned char *bytes) {
    struct incoming_socket *incoming = calloc(1, sizeof *incoming);
    if (incoming == NULL) kill_self();
    *incoming =
        (struct incoming_socket){.header = *header, .fd = fd, .bytes = bytes, .next = incoming_sockets};
    if (read_incoming_endpoints(incoming) && peek_unread(incoming)) {
        incoming_sockets = incoming;
        return 0;
    }
    int error = errno;
    close(fd);
    free(incoming->bytes);
    free(incoming);
    return error;
}

bool claim_socket(struct flow *flow) {
    struct incoming_socket *incoming = incoming_sockets;
    while (incoming != NULL && !matches_request(incoming, &flow->endpoints)) incoming = incoming->next;
    if (incoming == NULL) return false;
    incoming->flow = flow->id;
    flow->claim = incoming;
    ring_append(&flow->channel.sender.ring, incoming->bytes, incoming->header.unread);
    answer_flow(flow, -1, 0);
    return true;
}

/*
 * Returns the flow that claimed the socket, or NULL if that flow has ended. The ID alone does not identify
 * the flow, because the remote endpoint can reuse the ID for a flow that has a socket of its own.
 */
static struct flow *find_claimant(const struct incoming_socket *incoming) {
    struct flow *flow = find_flow(incoming->flow);
    return flow != NULL && flow->claim == incoming ? flow : NULL;
}

/* Resets socket options that the program may have set and that would interfere with relaying. */
static void tune_connection(int fd) {
    static const int ONE = 1, OFF = 0;
    static const struct linger NO_LINGER = {0};
    setsockopt(fd, SOL_SOCKET, SO_RCVLOWAT, &ONE, sizeof ONE);
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &NO_LINGER, sizeof NO_LINGER);
    setsockopt(fd, IPPROTO_TCP, TCP_CORK, &OFF, sizeof OFF);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &ONE, sizeof ONE);
}

/* Offers the connection to the guest as if it had just been accepted on the home node. */
static void offer_as_accepted(const struct incoming_socket *incoming) {
    struct flow *flow = initiate_flow(&incoming->endpoints);
    if (flow == NULL) {
        close(incoming->fd);
        return;
    }
    ring_append(&flow->channel.sender.ring, incoming->bytes, incoming->header.unread);
    flow->is_shared = true;
    flow->socket = incoming->fd;
    set_reset_on_close(flow, true);
}

/*
 * The process tree now runs on the remote node, so this endpoint becomes the socket's only user. Consumes the
 * peeked data and starts relaying.
 */
static void commit_incoming(const struct incoming_socket *incoming) {
    struct flow *flow = find_claimant(incoming);
    tune_connection(incoming->fd);
    for (size_t left = incoming->peeked; left > 0;) {
        ssize_t count = recv(incoming->fd, NULL, left, MSG_TRUNC | MSG_DONTWAIT);
        if (count <= 0) break;
        left -= (size_t)count;
    }
    if (incoming->header.is_unaccepted != 0) {
        offer_as_accepted(incoming);
    } else if (flow == NULL) {
        close(incoming->fd); /* the flow has already ended */
    } else {
        if (incoming->header.unsent > 0)
            ring_prepend(&flow->channel.receiver.ring, incoming->bytes + incoming->header.unread,
                         incoming->header.unsent);
        attach_flow_socket(flow, incoming->fd);
    }
}

static void abort_incoming(const struct incoming_socket *incoming) {
    struct flow *flow = find_claimant(incoming);
    if (flow != NULL) abort_flow(flow);
    close(incoming->fd);
}

/* ---- departing process trees ---- */

void handle_unread(struct flow *flow, struct reader *reader) {
    uint64_t offset = read_u64(reader);
    if (!reader->ok) return;
    /* the remote endpoint is sending from the start again */
    if (offset == 0) ring_drop(&flow->unread, flow->unread.length);
    if (offset == flow->unread.length) ring_append(&flow->unread, reader->pos, bytes_left(reader));
    if (flow->unread.length > MAX_UNREAD_BYTES) abort_flow(flow);
}

void handle_departure(struct flow *flow, struct reader *reader) {
    struct departure departure;
    read_field(reader, &departure, sizeof departure);
    drain_agent_frames();
    if (!reader->ok || flow->channel.receiver.received != departure.sent) return;
    flow->tree_pid = departure.tree_pid;
    flow->is_unaccepted = departure.is_unaccepted != 0;
    set_flow_paused(flow, true);
    link_send(&peer, MESSAGE_DEPARTURE, flow->id, &departure, sizeof departure, NULL, 0);
}

/*
 * Collects the socket and the buffered data needed to continue the connection elsewhere. The caller frees
 * `bytes`; the descriptor still belongs to the flow.
 */
static struct incoming_socket copy_connection(const struct flow *flow) {
    const struct ring *rings[] = {&flow->unread, &flow->channel.sender.ring, &flow->channel.receiver.ring};
    struct incoming_socket copy = {.header = {.root_pid = flow->tree_pid,
                                              .unread = (uint32_t)(rings[0]->length + rings[1]->length),
                                              .unsent = (uint32_t)rings[2]->length,
                                              .is_unaccepted = flow->is_unaccepted,
                                              .peer = service_inode(&flow->endpoints)},
                                   .fd = flow->channel.io.fd,
                                   .endpoints = flow->endpoints};
    unsigned char *at = copy.bytes = malloc((size_t)copy.header.unread + copy.header.unsent + 1);
    if (at == NULL) kill_self();
    for (int i = 0; i < 3; i++) {
        ring_copy(rings[i], 0, at, rings[i]->length);
        at += rings[i]->length;
    }
    return copy;
}

/* Fails for a flow with buffered urgent data, because the handover carries only ordinary bytes. */
static bool send_connection(int to, struct flow *flow) {
    if (has_urgent_data(flow)) return false;
    flow->is_shared = true; /* the flow is paused, and so is not watched now */
    struct incoming_socket copy = copy_connection(flow);
    bool sent = send_migrated_socket(to, &copy.header, copy.fd, copy.bytes) == 0;
    free(copy.bytes);
    return sent;
}

static void send_tree_sockets(int to, uint32_t tree_pid) {
    const struct migrated_socket end = {0};
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) {
        /*
         * A flow without a socket cannot be handed over. If its connection was never established, skip the
         * flow. If its connection has already ended at home, the guest must read the remaining data on its
         * current node, so return without the end marker (`end`), which makes the handover fail.
         */
        bool has_socket = flow->channel.io.fd >= 0;
        if (flow->tree_pid == tree_pid && (has_socket ? !send_connection(to, flow) : flow->is_answered))
            return;
    }
    if (send_tree_ports(to, tree_pid)) send_migrated_socket(to, &end, -1, NULL);
}

/*
 * Offers an unaccepted connection again as a new flow, after a canceled departure. The remote endpoint has
 * already taken the connection from the guest's accept queue and cannot put it back.
 */
static void reoffer_unaccepted(struct flow *flow) {
    struct incoming_socket copy = copy_connection(flow);
    copy.fd = fcntl(copy.fd, F_DUPFD_CLOEXEC, 0);
    offer_as_accepted(&copy);
    free(copy.bytes);
    detach_flow(flow);
}

/*
 * Resumes a flow whose guest stays on the remote node. The guest's socket still has the unread data, so the
 * copy at home is discarded.
 */
static void cancel_departure(struct flow *flow) {
    if (flow->is_unaccepted) return reoffer_unaccepted(flow);
    flow->tree_pid = 0;
    ring_drop(&flow->unread, flow->unread.length);
    set_flow_paused(flow, false);
    send_departure_canceled(flow);
}

void handle_departure_canceled(struct flow *flow) {
    if (flow->tree_pid != 0) cancel_departure(flow);
}

/* ---- outcome of the migration ---- */

void finish_tree_migration(uint32_t tree_pid, bool is_on_remote) {
    for (struct incoming_socket **at = &incoming_sockets; *at != NULL;) {
        struct incoming_socket *incoming = *at;
        if (tree_pid != 0 && incoming->header.root_pid != tree_pid) {
            at = &incoming->next;
            continue;
        }
        *at = incoming->next;
        (is_on_remote ? commit_incoming : abort_incoming)(incoming);
        free(incoming->bytes);
        free(incoming);
    }
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older)
        if (flow->tree_pid != 0 && (tree_pid == 0 || flow->tree_pid == tree_pid))
            (is_on_remote ? cancel_departure : detach_flow)(flow);
    finish_port_migration(tree_pid, is_on_remote);
    for (struct flow *flow = newest_flow(); flow != NULL && is_on_remote; flow = flow->older)
        if (flow->is_shared) pair_flow(flow);
}

/* ---- requests from krg-user-files ---- */

static void handle_listener_event(struct event_handler *self, uint32_t events) {
    struct migrated_socket header;
    unsigned char *bytes;
    int fd, from = accept_root(listener);
    bool has_ports = false;
    (void)self;
    (void)events;
    drain_agent_frames();
    while (from >= 0 && receive_migrated_socket(from, &header, &fd, &bytes) == 0) {
        if (fd < 0) {
            send_tree_sockets(from, header.root_pid);
            break;
        }
        bool is_listening = is_listening_socket(fd);
        int error = is_listening ? adopt_port(header.root_pid, fd) : add_incoming_socket(&header, fd, bytes);
        has_ports = has_ports || is_listening;
        if (send_socket_result(from, error) != 0) break;
    }
    if (has_ports) send_used_ports(); /* once per batch: the kernel scans all sockets for the list */
    if (from >= 0) close(from);
}

bool open_migration_listener(const char *address) {
    listener = listen_for_descriptors(address);
    return listener >= 0;
}

void watch_migration_listener(int epoll_fd) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &listener_handler};
    listener_handler.handle = handle_listener_event;
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, listener, &event);
}
