/* Parses the IPv4 or IPv6 address and TCP port of a node. */
#include "transport/connections/address.h"

#include "base/system/errors.h"

#include <arpa/inet.h>
#include <stdint.h>
#include <string.h>

bool parse_node_address(const char *host, long port, union node_address *address) {
    if (port < 1 || port > UINT16_MAX) return fail("invalid port number %ld", port);
    memset(address, 0, sizeof *address);
    address->ipv4.sin_port = htons((uint16_t)port); /* at the same offset in both address families */
    if (inet_pton(AF_INET, host, &address->ipv4.sin_addr) == 1) address->any.sa_family = AF_INET;
    else if (inet_pton(AF_INET6, host, &address->ipv6.sin6_addr) == 1) address->any.sa_family = AF_INET6;
    else return fail("%.64s: expected a numeric IP address", host);
    return true;
}
