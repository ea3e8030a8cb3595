/*
 * Socket helpers for both endpoints of krg-netproxy, including the conversion between wire addresses
 * (protocol.h) and the kernel's socket addresses.
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

#include <linux/inet_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

union socket_address {
    struct sockaddr any;
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;
    struct sockaddr_storage storage;
};

/* Returns the length of the socket address. */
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

/* An IPv4-mapped IPv6 address, as reported by a dual-stack socket, becomes a plain IPv4 address. */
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

/* Returns the address that the kernel will use, with an IPv4-mapped address as plain IPv4. */
static inline struct address unmap_address(const struct address *address) {
    union socket_address socket_address;
    to_sockaddr(address, &socket_address);
    return from_sockaddr(&socket_address);
}

static inline int family_of(const struct address *address) {
    return address->family == 4 ? AF_INET : AF_INET6;
}

/* Returns true for a listening stream socket or any datagram socket, and false for a connection. */
bool is_listening_socket(int fd);

/* Reads the socket's bound port, in the same form as list_ports(). Returns false with errno on failure. */
bool read_socket_port(int fd, struct port *port);

/* Reads the local and remote addresses of a connected socket. Returns false with errno on failure. */
bool read_socket_endpoints(int fd, struct endpoints *endpoints);

/* Makes undeliverable datagrams available to read_error_queue(). */
void enable_error_queue(int fd, bool is_ipv6);

/*
 * Reads one undeliverable datagram and its destination from the socket's error queue. Sets `*error` to the
 * reason, an errno, or to 0 if the reason is unknown. Returns the datagram's size, or -1 if the queue is
 * empty.
 */
ssize_t read_error_queue(int fd, void *bytes, size_t size, union socket_address *remote, int *error);

/* Returns true if a socket that is bound to `port` receives the traffic for the local address `address`. */
bool receives_for(const struct port *port, uint8_t protocol, const struct address *address);

typedef void port_visitor(void *context, const struct port *port, const struct inet_diag_msg *socket);

/*
 * Calls `visitor` for each listening TCP socket or bound UDP socket with the port `number` (network byte
 * order; 0: any port).
 */
void visit_ports(int diag_fd, uint8_t protocol, uint16_t number, port_visitor *visitor, void *context);

typedef bool socket_filter(const struct inet_diag_msg *socket);

/*
 * Lists up to `max` listening TCP ports or bound UDP ports, in the network namespace in which `diag_fd` was
 * opened (base/io/sock-diag.h). Skips the sockets for which `is_excluded` returns true. Returns the count.
 */
size_t list_ports(int diag_fd, uint8_t protocol, socket_filter *is_excluded, struct port *ports, size_t max);

/* Returns the sock_diag(7) request that finds the TCP socket with these addresses. */
struct inet_diag_req_v2 connection_request(const struct endpoints *endpoints);

/* Connects a non-blocking socket. Returns 0 or an errno. */
int connect_to_address(int fd, const struct address *remote);

/* Sends a datagram without blocking. Returns 0 or an errno. */
int send_to_address(int fd, const struct address *remote, const void *bytes, size_t size);
