/*
 * Socket helpers for both endpoints of krg-netproxy: inspecting a program's socket, reading a socket's error
 * queue, and listing bound ports with sock_diag(7).
 */
#include "sandbox/netproxy/common/sockets.h"

#include "base/io/sock-diag.h"

#include <errno.h>
#include <linux/errqueue.h>
#include <netinet/tcp.h>

static int get_int_option(int fd, int level, int name) {
    int value = 0;
    socklen_t size = sizeof value;
    return getsockopt(fd, level, name, &value, &size) == 0 ? value : 0;
}

bool is_listening_socket(int fd) {
    return get_int_option(fd, SOL_SOCKET, SO_ACCEPTCONN) != 0 ||
           get_int_option(fd, SOL_SOCKET, SO_TYPE) == SOCK_DGRAM;
}

bool read_socket_port(int fd, struct port *port) {
    union socket_address socket_address = {0};
    socklen_t size = sizeof socket_address;
    if (getsockname(fd, &socket_address.any, &size) != 0) return false;
    bool is_ipv6 = socket_address.any.sa_family == AF_INET6;
    *port = (struct port){.address = {.family = is_ipv6 ? 6 : 4, .port = socket_address.ipv4.sin_port},
                          .protocol = (uint8_t)get_int_option(fd, SOL_SOCKET, SO_PROTOCOL)};
    if (is_ipv6) memcpy(port->address.bytes, &socket_address.ipv6.sin6_addr, 16);
    else memcpy(port->address.bytes, &socket_address.ipv4.sin_addr, 4);
    port->ipv6_only = is_ipv6 && get_int_option(fd, IPPROTO_IPV6, IPV6_V6ONLY) != 0;
    return true;
}

bool read_socket_endpoints(int fd, struct endpoints *endpoints) {
    union socket_address local, remote;
    socklen_t local_size = sizeof local, remote_size = sizeof remote;
    if (getsockname(fd, &local.any, &local_size) != 0 || getpeername(fd, &remote.any, &remote_size) != 0)
        return false;
    *endpoints = (struct endpoints){from_sockaddr(&local), from_sockaddr(&remote)};
    return true;
}

void enable_error_queue(int fd, bool is_ipv6) {
    static const int ENABLED = 1;
    if (is_ipv6) setsockopt(fd, IPPROTO_IPV6, IPV6_RECVERR, &ENABLED, sizeof ENABLED);
    setsockopt(fd, IPPROTO_IP, IP_RECVERR, &ENABLED, sizeof ENABLED);
}

static int find_extended_error(struct msghdr *message) {
    for (struct cmsghdr *at = CMSG_FIRSTHDR(message); at != NULL; at = CMSG_NXTHDR(message, at)) {
        const struct sock_extended_err *error = (const void *)CMSG_DATA(at);
        if ((at->cmsg_level == IPPROTO_IP && at->cmsg_type == IP_RECVERR) ||
            (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_RECVERR))
            return (int)error->ee_errno;
    }
    return 0;
}

ssize_t read_error_queue(int fd, void *bytes, size_t size, union socket_address *remote, int *error) {
    char control[512];
    struct iovec part = {bytes, size};
    struct msghdr message = {.msg_name = remote,
                             .msg_namelen = sizeof *remote,
                             .msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    ssize_t count = recvmsg(fd, &message, MSG_ERRQUEUE | MSG_DONTWAIT);
    *error = count < 0 ? 0 : find_extended_error(&message);
    return count;
}

static struct port port_of(const struct nlmsghdr *response, uint8_t protocol) {
    const struct inet_diag_msg *message = NLMSG_DATA(response);
    struct port port = {.protocol = protocol};
    size_t length;
    port.address.family = message->idiag_family == AF_INET ? 4 : 6;
    port.address.port = message->id.idiag_sport;
    memcpy(port.address.bytes, message->id.idiag_src, port.address.family == 4 ? 4 : 16);
    const char *ipv6_only = find_attribute(response, sizeof *message, INET_DIAG_SKV6ONLY, &length);
    port.ipv6_only = port.address.family == 6 && ipv6_only != NULL && *ipv6_only != 0;
    return port;
}

struct visit {
    uint8_t protocol;
    port_visitor *visitor;
    void *context;
};

static void visit_socket(void *context, const struct nlmsghdr *response) {
    const struct visit *visit = context;
    const struct port port = port_of(response, visit->protocol);
    if (port.address.port != 0) visit->visitor(visit->context, &port, NLMSG_DATA(response));
}

void visit_ports(int diag_fd, uint8_t protocol, uint16_t number, port_visitor *visitor, void *context) {
    static const uint8_t FAMILIES[] = {AF_INET, AF_INET6};
    struct visit visit = {protocol, visitor, context};
    for (size_t i = 0; i < sizeof FAMILIES; i++) {
        const struct inet_diag_req_v2 request = {.sdiag_family = FAMILIES[i],
                                                 .sdiag_protocol = protocol,
                                                 .idiag_states =
                                                     protocol == IPPROTO_TCP ? 1 << TCP_LISTEN : ~0U,
                                                 .id.idiag_sport = number};
        dump_sockets(diag_fd, &request, sizeof request, visit_socket, &visit);
    }
}

struct listing {
    socket_filter *is_excluded;
    struct port *ports;
    size_t count, max;
};

static void collect_port(void *context, const struct port *port, const struct inet_diag_msg *socket) {
    struct listing *listing = context;
    if (listing->count < listing->max && !listing->is_excluded(socket))
        listing->ports[listing->count++] = *port;
}

size_t list_ports(int diag_fd, uint8_t protocol, socket_filter *is_excluded, struct port *ports, size_t max) {
    struct listing listing = {is_excluded, ports, 0, max};
    visit_ports(diag_fd, protocol, 0, collect_port, &listing);
    return listing.count;
}

bool receives_for(const struct port *port, uint8_t protocol, const struct address *address) {
    static const uint8_t WILDCARD[16];
    if (port->protocol != protocol || port->address.port != address->port) return false;
    const struct address bound = unmap_address(&port->address), destination = unmap_address(address);
    if (memcmp(bound.bytes, WILDCARD, sizeof WILDCARD) != 0) return is_same_address(&bound, &destination);
    return bound.family == destination.family || (bound.family == 6 && !port->ipv6_only);
}

struct inet_diag_req_v2 connection_request(const struct endpoints *endpoints) {
    struct inet_diag_req_v2 request = {.sdiag_family = (uint8_t)family_of(&endpoints->local),
                                       .sdiag_protocol = IPPROTO_TCP,
                                       .id = {.idiag_sport = endpoints->local.port,
                                              .idiag_dport = endpoints->remote.port,
                                              .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}};
    memcpy(request.id.idiag_src, endpoints->local.bytes, sizeof request.id.idiag_src);
    memcpy(request.id.idiag_dst, endpoints->remote.bytes, sizeof request.id.idiag_dst);
    return request;
}

int connect_to_address(int fd, const struct address *remote) {
    union socket_address address;
    const socklen_t length = to_sockaddr(remote, &address);
    return connect(fd, &address.any, length) < 0 ? errno : 0;
}

static int send_once(int fd, const struct address *remote, const void *bytes, size_t size) {
    union socket_address address;
    const socklen_t length = to_sockaddr(remote, &address);
    return sendto(fd, bytes, size, MSG_DONTWAIT | MSG_NOSIGNAL, &address.any, length) < 0 ? errno : 0;
}

int send_to_address(int fd, const struct address *remote, const void *bytes, size_t size) {
    const int error = send_once(fd, remote, bytes, size);
    /*
     * With IP_RECVERR, the ICMP error of an earlier datagram fails the next send to any destination. That
     * failure clears the pending error, which stays in the error queue with the right address.
     */
    return error == 0 || error == EAGAIN ? error : send_once(fd, remote, bytes, size);
}
