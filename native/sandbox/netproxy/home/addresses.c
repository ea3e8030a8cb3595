/* Reports the home node's IP addresses to the remote endpoint of krg-netproxy. See addresses.h. */
#include "sandbox/netproxy/home/addresses.h"

#include "base/io/sock-diag.h"
#include "base/system/errors.h"
#include "sandbox/netproxy/common/flows.h"
#include "sandbox/netproxy/home/routes.h"

#include <linux/rtnetlink.h>
#include <sys/socket.h>

struct address_list {
    struct home_address entries[MAX_HOME_ADDRESSES];
    size_t count;
};

static int route_socket = -1;

bool init_addresses(void) {
    route_socket = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    return route_socket >= 0 || fail("cannot list the IP addresses: %m");
}

static void add_attribute(struct address_list *list, const struct nlmsghdr *response, uint16_t type) {
    size_t size;
    const void *bytes = find_attribute(response, sizeof(struct ifaddrmsg), type, &size);
    if (bytes == NULL || (size != 4 && size != 16) || list->count == MAX_HOME_ADDRESSES) return;
    struct home_address *entry = &list->entries[list->count++];
    *entry =
        (struct home_address){.address.family = size == 4 ? 4 : 6, .is_broadcast = type == IFA_BROADCAST};
    memcpy(entry->address.bytes, bytes, size);
}

static void collect_address(void *list, const struct nlmsghdr *response) {
    const struct ifaddrmsg *message = NLMSG_DATA(response);
    size_t size;
    if (message->ifa_scope >= RT_SCOPE_LINK && message->ifa_family == AF_INET6) return;
    if (message->ifa_scope == RT_SCOPE_HOST) return; /* the sandbox has its own loopback addresses */
    /* With a peer, IFA_ADDRESS is the peer's address. Without a peer, IPv6 omits IFA_LOCAL. */
    bool has_local = find_attribute(response, sizeof *message, IFA_LOCAL, &size) != NULL;
    add_attribute(list, response, has_local ? IFA_LOCAL : IFA_ADDRESS);
    add_attribute(list, response, IFA_BROADCAST);
}

void send_addresses(bool is_new_link) {
    static const struct ifaddrmsg ALL_FAMILIES;
    static struct address_list list, last_sent;
    list.count = 0;
    if (!dump_netlink(route_socket, RTM_GETADDR, &ALL_FAMILIES, sizeof ALL_FAMILIES, collect_address, &list))
        return;
    size_t size = list.count * sizeof *list.entries;
    bool is_due =
        is_new_link || list.count != last_sent.count || memcmp(list.entries, last_sent.entries, size) != 0;
    last_sent = list;
    if (is_due) link_send(&peer, MESSAGE_ADDRESSES, 0, list.entries, size, NULL, 0);
    /* The sandbox rejects a route until it has the source address, so new addresses repeat the routes. */
    send_routes(route_socket, is_due);
}
