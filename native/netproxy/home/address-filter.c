/*
 * Destination filter of krg-netproxy's home endpoint. When the guests (migrated processes) run on an
 * untrusted node, the filter blocks the home node's loopback addresses and all link-local addresses, except
 * for DNS (port 53).
 */
#include "netproxy/home/address-filter.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <string.h>

enum { DNS_PORT = 53 };

static bool filter_enabled;

void enable_address_filter(void) {
    filter_enabled = true;
}

bool is_address_filter_enabled(void) {
    return filter_enabled;
}

/* Matches 0.0.0.0/8 (this host), loopback and link-local addresses. */
static bool is_local_ipv4(const uint8_t *bytes) {
    return bytes[0] == 0 || bytes[0] == 127 || (bytes[0] == 169 && bytes[1] == 254);
}

static bool is_local_address(const struct address *remote) {
    struct in6_addr ipv6;
    if (remote->family == 4) return is_local_ipv4(remote->bytes);
    memcpy(&ipv6, remote->bytes, sizeof ipv6);
    if (IN6_IS_ADDR_V4MAPPED(&ipv6) || IN6_IS_ADDR_V4COMPAT(&ipv6)) return is_local_ipv4(remote->bytes + 12);
    return IN6_IS_ADDR_LOOPBACK(&ipv6) || IN6_IS_ADDR_UNSPECIFIED(&ipv6) || IN6_IS_ADDR_LINKLOCAL(&ipv6);
}

bool is_address_blocked(const struct address *remote) {
    return filter_enabled && is_local_address(remote) && remote->port != htons(DNS_PORT);
}
