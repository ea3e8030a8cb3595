/*
 * Listening TCP ports and UDP ports in krg-netproxy's home endpoint. For each port that a guest (a process
 * that runs on a remote node) has bound, this module holds a real socket on the home node, with the user's
 * credentials, and forwards connections and datagrams to the remote endpoint.
 */
#include "sandbox/netproxy/home/ports.h"

#include "base/io/sock-diag.h"
#include "sandbox/common/migrated-socket.h"
#include "sandbox/netproxy/common/event-loop.h"
#include "sandbox/netproxy/common/listening-ports.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/home/port-conflicts.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_PORTS = 4096, BACKLOG = 1024, MAX_DATAGRAM_BYTES = 65536, DATAGRAM_BATCH_SIZE = 64 };

struct bound_port {
    struct event_handler handler;
    struct port port;
    int fd;
    ino_t inode;
    uid_t owner;
    uint32_t tree_pid; /* root PID of the migrating process tree, for which forwarding is paused; else 0 */
    bool is_wanted;
    bool is_arriving;    /* the tree still owns the socket, which may be a blocking one */
    bool is_handed_over; /* another endpoint has a copy, and may own the socket */
    bool is_source; /* opened to send a datagram; kept while a guest has a UDP port with the same number */
    bool is_substitute;             /* a source whose real socket has another port number */
    struct endpoints last_datagram; /* addresses of the last datagram sent */
    /*
     * The sequence number of the unconfirmed MESSAGE_PORTS_ADOPTED for this port; else 0. Until the
     * confirmation, a port list may be older than the guest's socket, and so does not release the port.
     */
    uint32_t adoption;
};

static struct bound_port *ports[MAX_PORTS];
static int count, loop_epoll_fd, spare_fd;
static uint32_t last_adoption;

void init_ports(int epoll_fd) {
    loop_epoll_fd = epoll_fd;
    spare_fd = dup(epoll_fd);
}

/*
 * When descriptors run out, uses the spare descriptor to accept and close one connection. Otherwise the
 * connection would stay queued, and epoll would report the listener forever.
 */
static void shed_connection(int listener) {
    if (errno != EMFILE && errno != ENFILE) return;
    close(spare_fd);
    int fd = accept(listener, NULL, NULL);
    if (fd >= 0) close(fd);
    spare_fd = dup(loop_epoll_fd);
}

/*
 * Accepts clients on the home node and offers each connection to the guest as a new flow (proxied
 * connection).
 */
static void accept_connections(struct event_handler *self, uint32_t events) {
    const struct bound_port *bound = (struct bound_port *)self;
    (void)events;
    for (;;) {
        union socket_address peer_address, local_address;
        socklen_t peer_size = sizeof peer_address, local_size = sizeof local_address;
        int fd = accept4(bound->fd, &peer_address.any, &peer_size, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) return shed_connection(bound->fd);
        if (getsockname(fd, &local_address.any, &local_size) != 0) {
            close(fd);
            continue;
        }
        struct endpoints endpoints = {from_sockaddr(&local_address), from_sockaddr(&peer_address)};
        struct flow *flow = initiate_flow(&endpoints);
        if (flow == NULL) {
            close(fd);
            continue;
        }
        flow->socket = fd;
        set_reset_on_close(flow, true);
    }
}

void accept_on_port(uint16_t number) {
    for (int i = 0; i < count; i++)
        if (ports[i]->port.protocol == IPPROTO_TCP && ports[i]->port.address.port == number &&
            ports[i]->tree_pid == 0)
            accept_connections(&ports[i]->handler, EPOLLIN);
}

/* Reports to the remote endpoint that a datagram to `remote` could not be delivered. `error` is an errno. */
static void send_unreachable(const struct bound_port *bound, const union socket_address *remote, int error) {
    unsigned char code[4];
    struct endpoints endpoints = {bound->port.address, from_sockaddr(remote)};
    if (is_same_address(&bound->last_datagram.remote, &endpoints.remote))
        endpoints.local = bound->last_datagram.local;
    write_u32(code, (uint32_t)error);
    link_send(&peer, MESSAGE_UNREACHABLE, 0, code, sizeof code, &endpoints, sizeof endpoints);
}

static void forward_errors(const struct bound_port *bound) {
    union socket_address remote;
    char byte;
    int error;
    while (read_error_queue(bound->fd, &byte, 1, &remote, &error) >= 0)
        if (error != 0) send_unreachable(bound, &remote, error);
}

/* Returns the local address to which a received datagram was sent. */
static struct address destination_of(struct msghdr *message, const struct bound_port *bound) {
    struct address address = bound->port.address;
    for (struct cmsghdr *at = CMSG_FIRSTHDR(message); at != NULL; at = CMSG_NXTHDR(message, at)) {
        union socket_address socket_address = {0};
        if (at->cmsg_level == IPPROTO_IP && at->cmsg_type == IP_PKTINFO) {
            socket_address.ipv4.sin_family = AF_INET;
            socket_address.ipv4.sin_addr = ((const struct in_pktinfo *)(const void *)CMSG_DATA(at))->ipi_addr;
        } else if (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_PKTINFO) {
            socket_address.ipv6.sin6_family = AF_INET6;
            socket_address.ipv6.sin6_addr =
                ((const struct in6_pktinfo *)(const void *)CMSG_DATA(at))->ipi6_addr;
        } else {
            continue;
        }
        address = from_sockaddr(&socket_address);
        address.port = bound->port.address.port;
    }
    return address;
}

static void forward_datagrams(struct event_handler *self, uint32_t events) {
    static unsigned char bytes[MAX_DATAGRAM_BYTES];
    const struct bound_port *bound = (struct bound_port *)self;
    if ((events & EPOLLERR) != 0) forward_errors(bound);
    for (int left = DATAGRAM_BATCH_SIZE; left > 0; left--) {
        union socket_address remote;
        char control[128];
        struct iovec part = {bytes, sizeof bytes};
        struct msghdr message = {.msg_name = &remote,
                                 .msg_namelen = sizeof remote,
                                 .msg_iov = &part,
                                 .msg_iovlen = 1,
                                 .msg_control = control,
                                 .msg_controllen = sizeof control};
        ssize_t size = recvmsg(bound->fd, &message, MSG_DONTWAIT);
        if (size < 0) return;
        struct endpoints endpoints = {destination_of(&message, bound), from_sockaddr(&remote)};
        if (link_has_capacity(&peer)) /* otherwise drop it, as UDP permits */
            link_send(&peer, MESSAGE_DATAGRAM, 0, &endpoints, sizeof endpoints, bytes, (size_t)size);
    }
}

/*
 * Configures a UDP socket to allow broadcasts, and to report delivery errors and the destination address of
 * each received datagram.
 */
static void tune_port(int fd, bool is_ipv6) {
    static const int ENABLED = 1;
    if (is_ipv6) setsockopt(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, &ENABLED, sizeof ENABLED);
    setsockopt(fd, SOL_SOCKET, SO_BROADCAST, &ENABLED, sizeof ENABLED);
    setsockopt(fd, IPPROTO_IP, IP_PKTINFO, &ENABLED, sizeof ENABLED);
    enable_error_queue(fd, is_ipv6);
}

/* Returns a bound socket (listening, for TCP), or -1 if the port is unavailable. */
static int open_port(const struct port *port) {
    static const int ENABLED = 1;
    union socket_address socket_address;
    socklen_t size = to_sockaddr(&port->address, &socket_address);
    bool is_stream = port->protocol == IPPROTO_TCP;
    int ipv6_only = port->ipv6_only, type = is_stream ? SOCK_STREAM : SOCK_DGRAM;
    int fd = socket(family_of(&port->address), type | SOCK_CLOEXEC | SOCK_NONBLOCK,
                    is_stream ? IPPROTO_TCP : IPPROTO_UDP);
    if (fd < 0) return -1;
    if (port->address.family == 6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &ipv6_only, sizeof ipv6_only);
    if (is_stream) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED);
    else tune_port(fd, port->address.family == 6);
    if (bind(fd, &socket_address.any, size) == 0 && (!is_stream || listen(fd, BACKLOG) == 0)) return fd;
    close(fd);
    return -1;
}

/* Returns true if the real socket keeps other users from every address of the guest's `port`. */
static bool holds_port(const struct bound_port *bound, const struct port *port) {
    /* sock_diag(7) does not report IPV6_V6ONLY for a connected UDP socket. */
    bool lacks_ipv4 = port->protocol == IPPROTO_TCP && bound->port.ipv6_only && !port->ipv6_only;
    return is_same_port(&bound->port, port) && !bound->is_substitute && !lacks_ipv4;
}

/*
 * Marks every socket bound to `port` as wanted; a guest can have several with SO_REUSEPORT. Returns false if
 * no such socket is held.
 */
static bool mark_port_wanted(const struct port *port) {
    bool is_bound = false;
    for (int i = 0; i < count; i++) {
        if (holds_port(ports[i], port)) ports[i]->is_wanted = is_bound = true;
        if (ports[i]->is_source && port->protocol == IPPROTO_UDP &&
            ports[i]->port.address.port == port->address.port)
            ports[i]->is_wanted = true;
    }
    return is_bound;
}

/*
 * Adds the socket to epoll or removes it. Removal must be explicit: other processes may still hold the
 * socket, and epoll(7) would then not notice our close.
 */
static void watch_port(struct bound_port *bound, bool is_watched) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = bound};
    epoll_ctl(loop_epoll_fd, is_watched ? EPOLL_CTL_ADD : EPOLL_CTL_DEL, bound->fd, &event);
}

/* Takes ownership of `fd`. */
static struct bound_port *add_bound_port(const struct port *port, int fd, uint32_t tree_pid) {
    struct bound_port *bound = calloc(1, sizeof *bound);
    struct stat file_stat = {0};
    if (bound == NULL) kill_self();
    fstat(fd, &file_stat);
    *bound = (struct bound_port){
        .port = *port, .fd = fd, .inode = file_stat.st_ino, .owner = file_stat.st_uid, .tree_pid = tree_pid};
    bound->handler.handle = port->protocol == IPPROTO_TCP ? accept_connections : forward_datagrams;
    if (tree_pid == 0) watch_port(bound, true);
    return ports[count++] = bound;
}

/* Returns NULL if the port is unavailable on the home node, or if the table is full. */
static struct bound_port *bind_port(const struct port *port) {
    int fd = count == MAX_PORTS ? -1 : open_port(port);
    return fd < 0 ? NULL : add_bound_port(port, fd, 0);
}

static void release_port(int at) {
    if (ports[at]->tree_pid == 0) watch_port(ports[at], false);
    close(ports[at]->fd);
    free(ports[at]);
    ports[at] = ports[--count];
}

/*
 * Releases a port that the guest has closed. The source of the guest's last migration may still hold a copy
 * of the socket, so close(2) alone would leave the port listening.
 */
static void close_port(int at) {
    static const int ENABLED = 1;
    if (ports[at]->port.protocol == IPPROTO_TCP && !ports[at]->is_handed_over) {
        setsockopt(ports[at]->fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED);
        shutdown(ports[at]->fd, SHUT_RDWR);
    }
    release_port(at);
}

/* Returns true for an ephemeral UDP port that sends, and gets its replies, through a substitute socket. */
static bool is_substituted_client(const struct port *port) {
    if (port->protocol != IPPROTO_UDP || ntohs(port->address.port) < FIRST_EPHEMERAL_PORT) return false;
    for (int i = 0; i < count; i++)
        if (ports[i]->is_substitute && ports[i]->port.address.port == port->address.port) return true;
    return false;
}

/* Binds the listed ports that are not held yet, and reports the failures with MESSAGE_UNBOUND_PORTS. */
static void bind_new_ports(uint32_t sequence, struct reader *reader) {
    static struct unbound_port unbound[MAX_PORTS];
    size_t failures = 0;
    struct port port;
    start_conflict_list();
    while (bytes_left(reader) >= sizeof port && failures < MAX_PORTS) {
        read_field(reader, &port, sizeof port);
        if (mark_port_wanted(&port)) continue;
        bool is_client = is_substituted_client(&port); /* its source port must not change */
        if (is_client || bind_port(&port) == NULL)
            unbound[failures++] = (struct unbound_port){port, record_conflict(&port, is_client)};
    }
    if (failures > 0)
        link_send_unheld(&peer, MESSAGE_UNBOUND_PORTS, sequence, unbound, failures * sizeof *unbound);
}

void handle_port_list(uint32_t sequence, struct reader *reader) {
    static struct port reply_ports[MAX_PORTS];
    struct port port;
    for (int i = 0; i < count; i++) ports[i]->is_wanted = false;
    for (struct reader list = *reader; bytes_left(&list) >= sizeof port;) {
        read_field(&list, &port, sizeof port);
        mark_port_wanted(&port);
    }
    /* Release first, because a new port may have the number of a closed port with another address. */
    for (int i = count - 1; i >= 0; i--)
        if (!ports[i]->is_wanted && ports[i]->adoption == 0 && ports[i]->tree_pid == 0) close_port(i);
    bind_new_ports(sequence, reader);
    for (int i = 0; i < count; i++) reply_ports[i] = ports[i]->port;
    /*
     * The reply must not wait for the file barrier. A file change may be waiting for this reply, with a
     * kernel lock that the barrier's cache invalidation needs.
     */
    link_send_unheld(&peer, MESSAGE_PORTS, sequence, reply_ports, (size_t)count * sizeof *reply_ports);
}

/*
 * Selects the sockets to omit from MESSAGE_USED_PORTS, which tells the remote endpoint the ports that are
 * taken on the home node. Omits sockets that this endpoint holds for its own guests, and connected UDP
 * sockets, which belong to short-lived clients such as DNS lookups.
 */
static bool is_ignored_socket(const struct inet_diag_msg *socket) {
    int at = 0;
    while (at < count && ports[at]->inode != socket->idiag_inode) at++;
    return at < count || socket->idiag_state == TCP_ESTABLISHED;
}

static void send_used_port_list(bool only_if_changed) {
    static struct port used[MAX_USED_PORTS], last_sent[MAX_USED_PORTS];
    static size_t last_sent_count;
    static int diag_fd = -1;
    if (diag_fd < 0) diag_fd = open_sock_diag();
    if (diag_fd < 0) return;
    size_t found = list_ports(diag_fd, IPPROTO_TCP, is_ignored_socket, used, MAX_USED_PORTS), at = 0;
    found += list_ports(diag_fd, IPPROTO_UDP, is_ignored_socket, used + found, MAX_USED_PORTS - found);
    if (only_if_changed && found == last_sent_count && memcmp(used, last_sent, found * sizeof *used) == 0)
        return;
    memcpy(last_sent, used, found * sizeof *used);
    last_sent_count = found;
    do {
        size_t batch_size = found - at < PORTS_PER_MESSAGE ? found - at : PORTS_PER_MESSAGE;
        const uint32_t head[] = {getuid(), (uint32_t)at, (uint32_t)found};
        link_send(&peer, MESSAGE_USED_PORTS, 0, head, sizeof head, used + at, batch_size * sizeof *used);
        at += batch_size;
    } while (at < found);
}

void send_used_ports(void) {
    send_used_port_list(false);
}

void send_changed_used_ports(void) {
    send_used_port_list(true);
}

void poll_used_ports(void) {
    if (peer.is_established && have_ports_changed()) send_used_port_list(true);
}

int adopt_port(uint32_t tree_pid, int fd) {
    struct port port;
    if (count < MAX_PORTS && read_socket_port(fd, &port)) {
        add_bound_port(&port, fd, tree_pid)->is_arriving = true;
        return 0;
    }
    close(fd);
    return EMFILE;
}

void handle_port_departure(struct reader *reader) {
    struct departure departure;
    struct port port;
    read_field(reader, &departure, sizeof departure);
    read_field(reader, &port, sizeof port);
    drain_agent_frames();
    if (!reader->ok) return;
    for (int i = 0; i < count; i++) {
        bool changes = (ports[i]->tree_pid == 0) != (departure.tree_pid == 0);
        if (!changes || ports[i]->is_arriving || !is_same_port(&ports[i]->port, &port)) continue;
        watch_port(ports[i], departure.tree_pid == 0);
        ports[i]->tree_pid = departure.tree_pid;
    }
    link_send(&peer, MESSAGE_PORT_DEPARTURE, 0, &departure, sizeof departure, &port, sizeof port);
}

bool send_tree_ports(int to, uint32_t tree_pid) {
    const struct migrated_socket header = {.root_pid = tree_pid};
    for (int i = 0; i < count; i++) {
        if (ports[i]->tree_pid != tree_pid) continue;
        ports[i]->is_handed_over = true;
        if (send_migrated_socket(to, &header, ports[i]->fd, NULL) != 0) return false;
    }
    return true;
}

void finish_port_migration(uint32_t tree_pid, bool is_on_remote) {
    const uint32_t adoption = last_adoption + 1;
    for (int i = count - 1; i >= 0; i--) {
        struct bound_port *bound = ports[i];
        if (bound->tree_pid == 0 || (tree_pid != 0 && bound->tree_pid != tree_pid)) continue;
        if (!is_on_remote) {
            record_departed_socket(&bound->port, bound->owner);
            release_port(i);
            continue;
        }
        if (bound->port.protocol == IPPROTO_UDP) tune_port(bound->fd, bound->port.address.family == 6);
        fcntl(bound->fd, F_SETFL, O_NONBLOCK);
        bound->adoption = last_adoption = adoption;
        bound->tree_pid = 0;
        bound->is_handed_over = bound->is_arriving = false;
        watch_port(bound, true);
    }
    if (last_adoption == adoption) announce_adopted_ports();
}

void announce_adopted_ports(void) {
    if (last_adoption != 0) link_send(&peer, MESSAGE_PORTS_ADOPTED, last_adoption, NULL, 0, NULL, 0);
}

void confirm_adopted_ports(uint32_t adoption) {
    for (int i = 0; i < count; i++)
        if (ports[i]->adoption <= adoption) ports[i]->adoption = 0;
}

/*
 * Returns the socket from which to send a datagram: an existing socket with the guest's port number,
 * regardless of its bound address, or else a new socket. Returns NULL if none can be opened.
 */
static struct bound_port *find_source_port(const struct address *local, const struct address *remote) {
    struct port port = {.address = *local, .protocol = IPPROTO_UDP};
    for (int i = 0; i < count; i++) {
        const struct port *other = &ports[i]->port;
        bool fits =
            other->address.family == remote->family || (other->address.family == 6 && !other->ipv6_only);
        if (other->protocol == IPPROTO_UDP && other->address.port == local->port && fits) return ports[i];
    }
    memset(port.address.bytes, 0, sizeof port.address.bytes); /* wildcard address */
    struct bound_port *bound = bind_port(&port);
    if (bound == NULL && count < MAX_PORTS) {
        /*
         * The port is taken, for example by a guest on another node. Send from
         * an ephemeral port instead, and map the replies back to the guest's port.
         */
        struct port other = port;
        other.address.port = 0;
        int fd = open_port(&other);
        if (fd < 0) return NULL;
        bound = add_bound_port(&port, fd, 0);
        bound->is_substitute = true;
    }
    if (bound != NULL) bound->is_source = true;
    return bound;
}

void send_datagram(struct reader *reader) {
    struct endpoints endpoints;
    union socket_address remote;
    read_field(reader, &endpoints, sizeof endpoints);
    struct bound_port *bound = reader->ok ? find_source_port(&endpoints.local, &endpoints.remote) : NULL;
    if (bound == NULL) return;
    bound->last_datagram = endpoints;
    struct address destination = endpoints.remote;
    if (bound->port.address.family == 6 && destination.family == 4) {
        destination =
            (struct address){.family = 6, .port = destination.port, .bytes = {[10] = 0xff, [11] = 0xff}};
        memcpy(destination.bytes + 12, endpoints.remote.bytes, 4);
    }
    int error = is_misdirected(IPPROTO_UDP, &endpoints.remote)
                    ? ECONNREFUSED
                    : send_to_address(bound->fd, &destination, reader->pos, bytes_left(reader));
    to_sockaddr(&destination, &remote);
    if (error != 0 && error != EAGAIN) send_unreachable(bound, &remote, error);
}
