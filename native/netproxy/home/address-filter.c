/*
 * Address filter of krg-netproxy's home endpoint. The kernel's routing table decides which addresses belong
 * to the home node, so the filter also covers addresses that are added later. See address-filter.h.
 */
#include "netproxy/home/address-filter.h"

#include "lib/errors.h"
#include "lib/sock-diag.h"
#include "netproxy/sockets.h"

#include <arpa/inet.h>
#include <linux/rtnetlink.h>
#include <stdio.h>

enum { DNS_PORT = 53, MAX_NAME_SERVERS = 3 /* as in resolv.conf(5) */, LOOPBACK_INDEX = 1 };

static bool is_restricted;
static int route_socket;
static struct address name_servers[MAX_NAME_SERVERS];
static size_t name_server_count;

static void read_name_servers(void) {
    char line[256], text[64];
    FILE *file = fopen("/etc/resolv.conf", "re");
    if (file == NULL) return;
    while (name_server_count < MAX_NAME_SERVERS && fgets(line, sizeof line, file) != NULL) {
        if (sscanf(line, "nameserver %63s", text) != 1) continue;
        struct address server = {.family = strchr(text, ':') == NULL ? 4 : 6, .port = htons(DNS_PORT)};
        if (inet_pton(family_of(&server), text, server.bytes) == 1)
            name_servers[name_server_count++] = server;
    }
    fclose(file);
}

bool restrict_network(void) {
    is_restricted = true;
    read_name_servers();
    route_socket = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
    return route_socket >= 0 || fail("cannot query the routing table: %m");
}

bool is_network_restricted(void) {
    return is_restricted;
}

/*
 * Matches the ranges that can have an ordinary route, but lead to this machine or its link. A cloud's
 * metadata service, which hands out credentials, is at a link-local address.
 */
static bool is_special_address(const struct address *address) {
    const uint8_t *bytes = address->bytes;
    struct in6_addr ipv6;
    if (address->family == 4)
        return bytes[0] == 0 || bytes[0] == 127 || bytes[0] >= 224 || (bytes[0] == 169 && bytes[1] == 254);
    memcpy(&ipv6, bytes, sizeof ipv6);
    return IN6_IS_ADDR_UNSPECIFIED(&ipv6) || IN6_IS_ADDR_LOOPBACK(&ipv6) || IN6_IS_ADDR_V4COMPAT(&ipv6) ||
           IN6_IS_ADDR_LINKLOCAL(&ipv6) || IN6_IS_ADDR_MULTICAST(&ipv6);
}

static bool is_external_route(const struct nlmsghdr *reply) {
    const struct rtmsg *route = NLMSG_DATA(reply);
    size_t length;
    if (reply->nlmsg_type != RTM_NEWROUTE || route->rtm_type != RTN_UNICAST) return false;
    const int *device = find_attribute(reply, sizeof *route, RTA_OIF, &length);
    return device != NULL && *device != LOOPBACK_INDEX;
}

/* Asks the kernel, like `ip route get`. The kernel has replied by the time that send(2) returns. */
static bool is_routed_to_other_machine(const struct address *address) {
    size_t size = address->family == 4 ? 4 : 16;
    struct {
        struct nlmsghdr header;
        struct rtmsg route;
        struct rtattr attribute;
        uint8_t bytes[16];
    } request = {{.nlmsg_len = (uint32_t)(NLMSG_LENGTH(sizeof request.route) + RTA_LENGTH(size)),
                  .nlmsg_type = RTM_GETROUTE,
                  .nlmsg_flags = NLM_F_REQUEST},
                 {.rtm_family = (uint8_t)family_of(address), .rtm_dst_len = (uint8_t)(8 * size)},
                 {.rta_len = (uint16_t)RTA_LENGTH(size), .rta_type = RTA_DST},
                 {0}};
    union {
        struct nlmsghdr header;
        char bytes[4096];
    } reply;
    memcpy(request.bytes, address->bytes, size);
    if (send(route_socket, &request, request.header.nlmsg_len, 0) < 0) return false;
    ssize_t length = recv(route_socket, &reply, sizeof reply, 0);
    return length >= (ssize_t)NLMSG_LENGTH(sizeof request.route) && reply.header.nlmsg_len <= length &&
           is_external_route(&reply.header);
}

bool is_address_blocked(const struct address *remote) {
    union socket_address socket_address;
    if (!is_restricted) return false;
    /* Check the address that the kernel will get, with an IPv4-mapped address as plain IPv4. */
    to_sockaddr(remote, &socket_address);
    const struct address address = from_sockaddr(&socket_address);
    for (size_t i = 0; i < name_server_count; i++)
        if (is_same_address(&name_servers[i], &address)) return false;
    return is_special_address(&address) || !is_routed_to_other_machine(&address);
}
