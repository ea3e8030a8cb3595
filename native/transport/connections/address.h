/* The IPv4 or IPv6 address and TCP port of a node. */
#pragma once
#include <netinet/in.h>
#include <stdbool.h>
#include <sys/socket.h>

union node_address {
    struct sockaddr any;
    struct sockaddr_in ipv4;
    struct sockaddr_in6 ipv6;
};

/* Parses a numeric IP address and checks the port. Returns false after fail(). */
bool parse_node_address(const char *host, long port, union node_address *address);

/* Returns the size to pass to bind(2) and connect(2). */
static inline socklen_t node_address_size(const union node_address *address) {
    return address->any.sa_family == AF_INET ? sizeof address->ipv4 : sizeof address->ipv6;
}
