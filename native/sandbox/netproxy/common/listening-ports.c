/*
 * Discovers for krg-netproxy which ports are bound in a network namespace. Programs do not announce their
 * ports, so the proxy queries the kernel with sock_diag(7).
 */
#include "sandbox/netproxy/common/listening-ports.h"

#include "base/io/sock-diag.h"
#include "sandbox/common/socket-counts.h"
#include "sandbox/netproxy/common/sockets.h"

#include <netinet/tcp.h>

enum { LOOPBACK = 1 /* interface index of `lo` in every network namespace */ };

static int diag_fd;
static struct socket_counters counters;

/* The sockets of the last listing. Only the first MAX_LOOKUPS have a request that finds the socket again. */
static struct listing {
    struct inet_diag_req_v2 requests[MAX_LOOKUPS];
    size_t count;
    struct socket_counts sockets; /* includes the placeholders */
} listing;

bool init_listening_ports(void) {
    counters = open_socket_counters();
    diag_fd = open_sock_diag();
    return diag_fd >= 0;
}

bool have_ports_changed(void) {
    static struct socket_counts previous;
    struct socket_counts now;
    if (!count_sockets(&counters, &now)) return true;
    bool changed = now.tcp != previous.tcp || now.udp != previous.udp;
    previous = now;
    return changed;
}

/*
 * Adds a socket to `listing`. Returns true for the UDP port reservations of remote/port-reservations.c, which
 * are bound to the loopback device and must not be listed as a guest's ports. Real traffic arrives through
 * the TUN device instead.
 */
static bool record_socket(const struct inet_diag_msg *socket) {
    bool is_tcp = socket->idiag_state == TCP_LISTEN;
    struct inet_diag_req_v2 request = {.sdiag_family = socket->idiag_family,
                                       .sdiag_protocol = is_tcp ? IPPROTO_TCP : IPPROTO_UDP,
                                       .id = socket->id};
    (*(is_tcp ? &listing.sockets.tcp : &listing.sockets.udp))++;
    if (socket->id.idiag_if == LOOPBACK) return true;
    if (!is_tcp) { /* the kernel's UDP lookup takes the addresses of an incoming datagram */
        request.id.idiag_sport = socket->id.idiag_dport;
        request.id.idiag_dport = socket->id.idiag_sport;
        memcpy(request.id.idiag_src, socket->id.idiag_dst, sizeof request.id.idiag_src);
        memcpy(request.id.idiag_dst, socket->id.idiag_src, sizeof request.id.idiag_dst);
    }
    if (listing.count < MAX_LOOKUPS) listing.requests[listing.count] = request;
    listing.count++;
    return false;
}

size_t list_listening_ports(struct port *ports, size_t max) {
    listing = (struct listing){0};
    size_t count = list_ports(diag_fd, IPPROTO_TCP, record_socket, ports, max);
    return count + list_ports(diag_fd, IPPROTO_UDP, record_socket, ports + count, max - count);
}

/* A port to abort, and the number of its sockets. */
struct lost_port {
    const struct port *port;
    size_t count;
    struct inet_diag_req_v2 request;
};

static void collect_lost_socket(void *context, const struct port *port, const struct inet_diag_msg *socket) {
    struct lost_port *lost = context;
    bool is_server = socket->idiag_state != TCP_ESTABLISHED && socket->id.idiag_if != LOOPBACK;
    if (!is_server || !is_same_port(port, lost->port)) return;
    lost->request = (struct inet_diag_req_v2){
        .sdiag_family = socket->idiag_family, .sdiag_protocol = port->protocol, .id = socket->id};
    lost->count++;
}

void abort_port(const struct port *port) {
    struct lost_port lost = {.port = port};
    visit_ports(diag_fd, port->protocol, port->address.port, collect_lost_socket, &lost);
    /* The kernel chooses the member of an SO_REUSEPORT group, and would reject another member's cookie. */
    lost.request.id.idiag_cookie[0] = lost.request.id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
    for (size_t i = 0; i < lost.count; i++) destroy_socket(diag_fd, &lost.request, sizeof lost.request);
}

long listed_udp_sockets(void) {
    return listing.sockets.udp;
}

/* Returns true only if the connection has a socket that the kernel's counters include. */
static bool is_counted_connection(const struct endpoints *endpoints) {
    enum { COUNTED_STATES = 1 << TCP_ESTABLISHED | 1 << TCP_SYN_SENT | 1 << TCP_CLOSE_WAIT };
    struct inet_diag_msg found;
    const struct inet_diag_req_v2 request = connection_request(endpoints);
    return look_up_socket(diag_fd, &request, sizeof request, &found, sizeof found) &&
           (1 << found.idiag_state & COUNTED_STATES) != 0;
}

bool is_listing_current(const struct endpoints *connections, size_t count) {
    struct socket_counts now;
    struct inet_diag_msg found;
    if (listing.count + count > MAX_LOOKUPS || !count_sockets(&counters, &now) ||
        now.udp != listing.sockets.udp)
        return false;
    for (size_t i = 0; i < count && now.tcp > listing.sockets.tcp; i++)
        now.tcp -= is_counted_connection(&connections[i]);
    if (now.tcp != listing.sockets.tcp) return false;
    for (size_t i = 0; i < listing.count; i++)
        if (!look_up_socket(diag_fd, &listing.requests[i], sizeof *listing.requests, &found, sizeof found))
            return false;
    return true;
}
