/* Addresses of the wire as the kernel has them. */
#pragma once
#include "netproxy/protocol.h"

#include <linux/inet_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

union socket_address {
    struct sockaddr any;
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;
    struct sockaddr_storage storage;
};

/* Returns its length. */
static inline socklen_t to_sockaddr(const struct address *address, union socket_address *socket_address) {
    memset(socket_address, 0, sizeof *socket_address);
    if (address->family == 4) {
        socket_address->ipv4.sin_family = AF_INET;
        socket_address->ipv4.sin_port = address->port;
        memcpy(&socket_address->ipv4.sin_addr, address->bytes, 4);
        return sizeof socket_address->ipv4;
    }
    socket_address->ipv6.sin6_family = AF_INET6;
    socket_address->ipv6.sin6_port = address->port;
    memcpy(&socket_address->ipv6.sin6_addr, address->bytes, 16);
    return sizeof socket_address->ipv6;
}

/* What came over IPv4 to a socket of both families has an address of IPv4. */
static inline struct address from_sockaddr(const union socket_address *socket_address) {
    struct address address = {.family = 4};
    if (socket_address->any.sa_family == AF_INET) {
        address.port = socket_address->ipv4.sin_port;
        memcpy(address.bytes, &socket_address->ipv4.sin_addr, 4);
        return address;
    }
    address.port = socket_address->ipv6.sin6_port;
    if (IN6_IS_ADDR_V4MAPPED(&socket_address->ipv6.sin6_addr)) {
        memcpy(address.bytes, (const char *)&socket_address->ipv6.sin6_addr + 12, 4);
        return address;
    }
    address.family = 6;
    memcpy(address.bytes, &socket_address->ipv6.sin6_addr, 16);
    return address;
}

static inline int family_of(const struct address *address) {
    return address->family == 4 ? AF_INET : AF_INET6;
}

/* Whether this socket is one that others begin to talk to, not a connection. */
bool is_listening_socket(int fd);

/* Where it hears, as sock_diag(7) says it. False with errno. */
bool read_socket_port(int fd, struct port *port);

/* Whom a connection joins. False with errno. */
bool read_socket_endpoints(int fd, struct endpoints *endpoints);

/* Has what was sent by it and does not arrive come back to take_error(). */
void enable_error_queue(int fd, bool is_ipv6);

/* Reads one such message, and where it should have gone. Returns its size; -1: there is none. `*error`: why,
 * an errno; 0: that is not said. */
ssize_t read_error_queue(int fd, void *bytes, size_t size, union socket_address *remote, int *error);

typedef bool socket_filter(const struct inet_diag_msg *socket);

/* Lists where sockets of this protocol hear, in the network namespace in which `diagnosis` was opened
 * (lib/sock-diag.h), but for those that it `leaves_out`. Returns how many. */
size_t list_ports(int diag_fd, uint8_t protocol, socket_filter *is_excluded, struct port *ports, size_t max);
