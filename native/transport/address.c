/* Parses the IPv4 or IPv6 address and TCP port of a node. */
#include "transport/address.h"

#include "lib/errors.h"
#include "lib/text-files.h"

#include <arpa/inet.h>
#include <string.h>

bool parse_node_address(const char *host, const char *port, union node_address *address) {
    long number;
    if (host == NULL || port == NULL) return fail("host= and port= are required");
    if (!parse_number(port, 1, 65535, &number)) return fail("port=%.20s: invalid port number", port);
    memset(address, 0, sizeof *address);
    address->ipv4.sin_port = htons((uint16_t)number); /* at the same offset in both address families */
    if (inet_pton(AF_INET, host, &address->ipv4.sin_addr) == 1) address->any.sa_family = AF_INET;
    else if (inet_pton(AF_INET6, host, &address->ipv6.sin6_addr) == 1) address->any.sa_family = AF_INET6;
    else return fail("host=%.64s: expected a numeric IP address", host);
    return true;
}
