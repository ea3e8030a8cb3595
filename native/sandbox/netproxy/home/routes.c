/*
 * Reports the home node's IPv4 routes to the remote endpoint of krg-netproxy. See routes.h.
 *
 * The routing tables only supply the networks. The source for each network comes from a route lookup for one
 * of its addresses, so the kernel itself applies metrics, gateways and policy rules.
 */
#include "sandbox/netproxy/home/routes.h"

#include "base/io/sock-diag.h"
#include "sandbox/netproxy/common/flows.h"
#include "sandbox/netproxy/common/sockets.h"

#include <arpa/inet.h>
#include <linux/rtnetlink.h>
#include <sys/socket.h>

struct route_list {
    struct home_route entries[MAX_HOME_ROUTES];
    size_t count;
    bool has_overflowed;
};

static void collect_network(void *context, const struct nlmsghdr *response) {
    struct route_list *list = context;
    const struct rtmsg *message = NLMSG_DATA(response);
    struct home_route route = {.prefix_length = message->rtm_dst_len};
    size_t size;
    /* Cloned entries are cached path MTUs and redirects. Rejecting routes matter to sample_address(). */
    if (list->has_overflowed || (message->rtm_flags & RTM_F_CLONED) != 0 ||
        message->rtm_type == RTN_BROADCAST || message->rtm_type == RTN_MULTICAST)
        return;
    const void *network = find_attribute(response, sizeof *message, RTA_DST, &size);
    if (network != NULL) memcpy(&route.network, network, sizeof route.network);
    for (size_t i = 0; i < list->count; i++)
        if (memcmp(&list->entries[i], &route, sizeof route) == 0) return;
    if (list->count == MAX_HOME_ROUTES) list->has_overflowed = true;
    else list->entries[list->count++] = route;
}

/* Returns the first address after the route's network, in host byte order. */
static uint64_t end_of(const struct home_route *route) {
    return ntohl(route->network) + (1ULL << (32 - route->prefix_length));
}

/* Returns an address of the route's network that no more specific route covers, or 0 if there is none. */
static uint32_t sample_address(const struct route_list *list, const struct home_route *route) {
    enum { FIRST_ROUTABLE = 1 << 24 }; /* older kernels do not route 0.0.0.0/8 */
    uint64_t address = route->network == 0 ? FIRST_ROUTABLE : ntohl(route->network), previous;
    do {
        previous = address;
        for (const struct home_route *other = list->entries; other < list->entries + list->count; other++)
            if (other->prefix_length > route->prefix_length && ntohl(other->network) <= address &&
                address < end_of(other))
                address = end_of(other);
    } while (address != previous);
    return address < end_of(route) ? htonl((uint32_t)address) : 0;
}

/*
 * Looks up the route to `address`, like `ip route get`. The kernel has replied by the time that send(2)
 * returns. Returns NULL on failure. The next call overwrites the reply.
 */
static const struct nlmsghdr *route_to(int route_socket, const struct address *address) {
    static union {
        struct nlmsghdr header;
        char bytes[16384];
    } reply;
    const size_t size = address->family == 4 ? 4 : 16;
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
    memcpy(request.bytes, address->bytes, size);
    if (send(route_socket, &request, request.header.nlmsg_len, 0) < 0) return NULL;
    const ssize_t length = recv(route_socket, &reply, sizeof reply, MSG_DONTWAIT);
    const bool is_complete =
        length >= (ssize_t)NLMSG_LENGTH(sizeof request.route) && reply.header.nlmsg_len <= length;
    return is_complete && reply.header.nlmsg_type == RTM_NEWROUTE ? &reply.header : NULL;
}

bool may_be_local_address(int route_socket, const struct address *address) {
    const struct address unmapped = unmap_address(address);
    const struct nlmsghdr *reply = route_to(route_socket, &unmapped);
    return reply == NULL || ((const struct rtmsg *)NLMSG_DATA(reply))->rtm_type == RTN_LOCAL;
}

/* Returns the source address for `destination`, or 0 if there is no route. */
static uint32_t source_for(int route_socket, uint32_t destination) {
    struct address address = {.family = 4};
    size_t size;
    memcpy(address.bytes, &destination, sizeof destination);
    const struct nlmsghdr *reply = route_to(route_socket, &address);
    const uint32_t *source =
        reply == NULL ? NULL : find_attribute(reply, sizeof(struct rtmsg), RTA_PREFSRC, &size);
    return source == NULL ? 0 : *source;
}

void send_routes(int route_socket, bool is_forced) {
    static const struct rtmsg IPV4 = {.rtm_family = AF_INET};
    static struct route_list networks, routes, last_sent;
    networks.count = routes.count = 0;
    /* An overflow is permanent, because polling a router's full table would stall the connections. */
    if (!networks.has_overflowed &&
        !dump_netlink(route_socket, RTM_GETROUTE, &IPV4, sizeof IPV4, collect_network, &networks))
        return;
    for (size_t i = 0; i < networks.count && !networks.has_overflowed; i++) {
        struct home_route route = networks.entries[i];
        uint32_t sample = sample_address(&networks, &route);
        route.source = sample == 0 ? 0 : source_for(route_socket, sample);
        if (route.source != 0) routes.entries[routes.count++] = route;
    }
    size_t size = routes.count * sizeof *routes.entries;
    if (!is_forced && routes.count == last_sent.count && memcmp(routes.entries, last_sent.entries, size) == 0)
        return;
    last_sent = routes;
    link_send(&peer, MESSAGE_ROUTES, 0, routes.entries, size, NULL, 0);
}
