/* Handles the guests' ports that krg-netproxy's home endpoint could not bind. See port-conflicts.h. */
#include "sandbox/netproxy/home/port-conflicts.h"

#include "base/io/sock-diag.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/home/routes.h"

#include <linux/netlink.h>
#include <unistd.h>

/*
 * UDP_GRACE_MS: how long another user may hold a UDP port. Either socket may belong to a short-lived client.
 * BIND_TIMEOUT_MS: how long a port may be unavailable without a visible holder. Exceeds TIME_WAIT's 60 s.
 */
enum { UDP_GRACE_MS = 1000, BIND_TIMEOUT_MS = 75000 };

/* Indexed by protocol and port number, so that no other user can make the table overflow. */
static struct conflict {
    uint64_t list; /* the last list in which the port was unbound */
    long long since_ms;
    uint64_t departed_list; /* the last list for which `departed_owner` counts as the same user */
    uid_t departed_owner;
    /* Permanent, because a program can use the port's number without noticing that its socket has failed. */
    bool is_lost;
} conflicts[2][UINT16_MAX + 1];

static uint64_t current_list = 1;
static int diag_fd = -1, route_socket = -1;

bool init_port_conflicts(void) {
    diag_fd = open_sock_diag();
    if (diag_fd < 0) return fail("cannot list sockets: %m");
    route_socket = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
    return route_socket >= 0 || fail("cannot query the routing table: %m");
}

static struct conflict *conflict_of(const struct port *port) {
    return &conflicts[port->protocol == IPPROTO_TCP][port->address.port];
}

/* The owners of the home node's sockets whose addresses overlap with `port`. */
struct holders {
    const struct port *port;
    bool has_same_user, has_other_user;
};

static void add_holder(void *context, const struct port *held, const struct inet_diag_msg *socket) {
    struct holders *holders = context;
    const struct port *port = holders->port;
    const struct conflict *conflict = conflict_of(port);
    if (!receives_for(held, port->protocol, &port->address) &&
        !receives_for(port, held->protocol, &held->address))
        return;
    if (socket->idiag_uid == getuid() ||
        (conflict->departed_list == current_list && socket->idiag_uid == conflict->departed_owner))
        holders->has_same_user = true;
    else holders->has_other_user = true;
}

static struct holders find_holders(const struct port *port) {
    struct holders holders = {.port = port};
    visit_ports(diag_fd, port->protocol == IPPROTO_TCP ? IPPROTO_TCP : IPPROTO_UDP, port->address.port,
                add_holder, &holders);
    return holders;
}

void start_conflict_list(void) {
    current_list++;
}

bool record_conflict(const struct port *port, bool is_client) {
    struct conflict *conflict = conflict_of(port);
    if (conflict->list + 1 < current_list) conflict->since_ms = now_ms();
    if (conflict->departed_list + 1 == current_list) conflict->departed_list = current_list;
    conflict->list = current_list;
    if (is_client) return false;
    const struct holders holders = find_holders(port);
    if (holders.has_same_user && !holders.has_other_user) conflict->since_ms = now_ms();
    int limit_ms = !holders.has_other_user         ? BIND_TIMEOUT_MS
                   : port->protocol == IPPROTO_TCP ? 0
                                                   : UDP_GRACE_MS;
    if (now_ms() - conflict->since_ms < limit_ms) return false;
    conflict->is_lost = true;
    return true;
}

void record_departed_socket(const struct port *port, uid_t owner) {
    conflict_of(port)->departed_list = current_list;
    conflict_of(port)->departed_owner = owner;
}

bool is_misdirected(uint8_t protocol, const struct address *destination) {
    const struct port port = {.address = *destination, .protocol = protocol};
    const struct conflict *conflict = conflict_of(&port);
    if ((conflict->list != current_list && !conflict->is_lost) ||
        !may_be_local_address(route_socket, destination))
        return false;
    /* A port without a holder is unsafe too, because another user can take the port after this check. */
    const struct holders holders = find_holders(&port);
    return holders.has_other_user || !holders.has_same_user;
}
