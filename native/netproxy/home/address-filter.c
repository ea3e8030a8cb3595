/*
 * Address filter of krg-netproxy's home endpoint. The kernel's routing table decides which addresses belong
 * to the home node, so the filter also covers addresses that are added later. See address-filter.h.
 */
#include "netproxy/home/address-filter.h"

#include "lib/errors.h"
#include "lib/read-line.h"
#include "lib/sock-diag.h"
#include "netproxy/sockets.h"

#include <arpa/inet.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <stdio.h>

enum { DNS_PORT = 53, MAX_NAME_SERVERS = 3 /* as in resolv.conf(5) */, LOOPBACK_INDEX = 1 };

static bool is_restricted;
static int route_socket, cluster_device_index;
static struct address name_servers[MAX_NAME_SERVERS];
static size_t name_server_count;

static void read_name_servers(void) {
    char line[256], text[64];
    FILE *file = fopen("/etc/resolv.conf", "re");
    if (file == NULL) return;
    while (name_server_count < MAX_NAME_SERVERS && read_line(line, sizeof line, file)) {
        if (sscanf(line, "nameserver %63s", text) != 1) continue;
        struct address server = {.family = strchr(text, ':') == NULL ? 4 : 6, .port = htons(DNS_PORT)};
        if (inet_pton(family_of(&server), text, server.bytes) == 1)
            name_servers[name_server_count++] = server;
    }
    fclose(file);
}

bool open_route_socket(void) {
    route_socket = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
    return route_socket >= 0 || fail("cannot query the routing table: %m");
}

bool restrict_network(const char *cluster_device) {
    is_restricted = true;
    read_name_servers();
    if (cluster_device != NULL) cluster_device_index = (int)if_nametoindex(cluster_device);
    return open_route_socket();
}

bool is_network_restricted(void) {
    return is_restricted;
}

/*
 * The ranges that can have an ordinary route, but lead to this machine, to its link, or to a cloud's metadata
 * service, which hands out the machine's credentials.
 */
static const struct range {
    uint8_t family, bits, bytes[16];
} SPECIAL_RANGES[] = {
    {4, 8, {0}},
    {4, 8, {127}},
    {4, 3, {224}},                             /* multicast and reserved */
    {4, 16, {169, 254}},                       /* link-local; the metadata service of most clouds */
    {4, 32, {100, 100, 100, 200}},             /* Alibaba Cloud */
    {4, 32, {168, 63, 129, 16}},               /* Azure */
    {4, 32, {192, 0, 0, 192}},                 /* Oracle Cloud */
    {6, 96, {0}},                              /* unspecified, loopback and IPv4-compatible */
    {6, 10, {0xfe, 0x80}},                     /* link-local */
    {6, 8, {0xff}},                            /* multicast */
    {6, 32, {0xfd, 0x00, 0x0e, 0xc2}},         /* Amazon EC2 */
    {6, 32, {0xfd, 0x20, 0x00, 0xce}},         /* Google Cloud */
    {6, 32, {0xfd, 0x00, 0x00, 0xc1}},         /* Oracle Cloud */
    {6, 32, {0xfd, 0x00, 0xa9, 0xfe}},         /* Linode */
    {6, 128, {0xfd, 0, 0, 0x42, [15] = 0x42}}, /* Scaleway */
};

static bool is_in_range(const struct address *address, const struct range *range) {
    unsigned whole = range->bits / 8U, rest = range->bits % 8U;
    return address->family == range->family && memcmp(address->bytes, range->bytes, whole) == 0 &&
           (rest == 0 || (address->bytes[whole] ^ range->bytes[whole]) >> (8 - rest) == 0);
}

static bool is_special_address(const struct address *address) {
    for (size_t i = 0; i < sizeof SPECIAL_RANGES / sizeof *SPECIAL_RANGES; i++)
        if (is_in_range(address, &SPECIAL_RANGES[i])) return true;
    return false;
}

/*
 * Sends a request to the kernel, which has replied by the time that send(2) returns. Returns the reply, or
 * NULL unless the reply has the expected type and at least `size` bytes. The next call overwrites the reply.
 */
static const struct nlmsghdr *query(const struct nlmsghdr *request, uint16_t type, size_t size) {
    static union {
        struct nlmsghdr header;
        char bytes[16384];
    } reply;
    if (send(route_socket, request, request->nlmsg_len, 0) < 0) return NULL;
    ssize_t length = recv(route_socket, &reply, sizeof reply, 0);
    bool is_complete = length >= (ssize_t)NLMSG_LENGTH(size) && reply.header.nlmsg_len <= length;
    return is_complete && reply.header.nlmsg_type == type ? &reply.header : NULL;
}

/* Looks up a route, like `ip route get`. Returns NULL on failure. */
static const struct nlmsghdr *route_to(const struct address *address) {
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
    memcpy(request.bytes, address->bytes, size);
    return query(&request.header, RTM_NEWROUTE, sizeof request.route);
}

bool may_be_local_address(const struct address *address) {
    const struct address unmapped = unmap_address(address);
    const struct nlmsghdr *reply = route_to(&unmapped);
    return reply == NULL || ((const struct rtmsg *)NLMSG_DATA(reply))->rtm_type == RTN_LOCAL;
}

/* Returns the index of the device of a unicast route, or 0 for any other route. */
static int device_for(const struct address *address) {
    size_t length;
    const struct nlmsghdr *reply = route_to(address);
    if (reply == NULL || ((const struct rtmsg *)NLMSG_DATA(reply))->rtm_type != RTN_UNICAST) return 0;
    const int *device = find_attribute(reply, sizeof(struct rtmsg), RTA_OIF, &length);
    return device == NULL ? 0 : *device;
}

static bool has_default_route(int device) {
    /* Addresses for documentation (RFC 5737 and RFC 3849), to which only a default route leads. */
    static const struct address IPV4 = {.family = 4, .bytes = {203, 0, 113, 1}},
                                IPV6 = {.family = 6, .bytes = {0x20, 0x01, 0x0d, 0xb8, [15] = 1}};
    return device == device_for(&IPV4) || device == device_for(&IPV6);
}

/*
 * Returns whether a device is hardware, is layered on hardware, or is an IP tunnel such as a VPN. Containers
 * and virtual machines are attached through other kinds, such as bridge, veth, macvlan and tap.
 */
static bool is_external_device(int device) {
    static const char *const KINDS[] = {"vlan", "bond", "team", "ipoib", "dsa", "ppp"};
    struct {
        struct nlmsghdr header;
        struct ifinfomsg link;
    } request = {{.nlmsg_len = sizeof request, .nlmsg_type = RTM_GETLINK, .nlmsg_flags = NLM_F_REQUEST},
                 {.ifi_index = device}};
    size_t length;
    const struct nlmsghdr *reply = query(&request.header, RTM_NEWLINK, sizeof request.link);
    if (reply == NULL) return false;
    if (((const struct ifinfomsg *)NLMSG_DATA(reply))->ifi_type == ARPHRD_NONE) return true;
    /* The kernel puts the kind first. Hardware has no kind. */
    const struct rtattr *kind = find_attribute(reply, sizeof request.link, IFLA_LINKINFO, &length);
    if (kind == NULL || kind->rta_type != IFLA_INFO_KIND) return true;
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++)
        if (strcmp(RTA_DATA(kind), KINDS[i]) == 0) return true;
    return false;
}

/* A bridge or veth device also counts if the device connects this node to the cluster or to the internet. */
static bool is_routed_to_other_machine(const struct address *address) {
    int device = device_for(address);
    return device > LOOPBACK_INDEX &&
           (device == cluster_device_index || has_default_route(device) || is_external_device(device));
}

bool is_address_blocked(const struct address *remote) {
    if (!is_restricted) return false;
    const struct address address = unmap_address(remote);
    for (size_t i = 0; i < name_server_count; i++)
        if (is_same_address(&name_servers[i], &address)) return false;
    return is_special_address(&address) || !is_routed_to_other_machine(&address);
}
