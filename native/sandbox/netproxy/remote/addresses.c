/* Adds the home node's new IP addresses and its routes to the sandbox. See addresses.h. */
#include "sandbox/netproxy/remote/addresses.h"

#include "base/privileges/privileges.h"
#include "sandbox/netproxy/common/syscalls.h"
#include "sandbox/netproxy/remote/routing.h"

#include <arpa/inet.h>
#include <linux/capability.h>
#include <sys/socket.h>
#include <unistd.h>

/* Limits the kernel memory that a home node can occupy with ever new addresses. */
enum { MAX_ADDED_ADDRESSES = 16 * MAX_HOME_ADDRESSES };

/* A datagram to the helper. Only the used entries are sent. */
struct update {
    uint32_t type; /* MESSAGE_ADDRESSES or MESSAGE_ROUTES */
    union {
        struct home_address addresses[MAX_HOME_ADDRESSES];
        struct home_route routes[MAX_HOME_ROUTES];
    };
};

static int helper_socket = -1;

static void add_once(int device, const struct home_address *entry) {
    static struct home_address added[MAX_ADDED_ADDRESSES];
    static size_t count;
    const struct address *address = &entry->address;
    for (size_t i = 0; i < count; i++)
        if (is_same_address(&added[i].address, address)) return;
    if (count == MAX_ADDED_ADDRESSES || (address->family != 4 && address->family != 6)) return;
    added[count++] = *entry;
    if (entry->is_broadcast == 0) add_address(device, address);
    else if (address->family == 4) /* lets a guest bind the address, without making it a source address */
        add_route(&(struct route){
            .family = 4, .prefix = 32, .to = *address, .device = device, .local_table = LOCAL_TABLE});
}

static bool is_loopback(uint32_t address) {
    return ntohl(address) >> 24 == IN_LOOPBACKNET;
}

/*
 * The sandbox's own routes, which are the loopback route and a default route without a source, stay
 * untouched. The kernel rejects a malformed network, and a source that is not an address of the sandbox.
 */
static void apply_route(bool (*change)(const struct route *), int device, const struct home_route *entry) {
    struct route route = {.family = 4,
                          .prefix = (uint8_t)entry->prefix_length,
                          .to.family = 4,
                          .from.family = 4,
                          .device = device};
    if (entry->prefix_length > 32 || entry->source == 0 || is_loopback(entry->source) ||
        is_loopback(entry->network))
        return;
    memcpy(route.to.bytes, &entry->network, sizeof entry->network);
    memcpy(route.from.bytes, &entry->source, sizeof entry->source);
    change(&route);
}

/* Adds before it deletes, so that a guest that connects meanwhile gets either the old or the new source. */
static void replace_routes(int device, const struct home_route *routes, size_t count) {
    static struct home_route previous[MAX_HOME_ROUTES];
    static size_t previous_count;
    for (size_t i = 0; i < count; i++) apply_route(add_route, device, &routes[i]);
    for (size_t i = 0; i < previous_count; i++) {
        size_t match = 0;
        while (match < count && memcmp(&routes[match], &previous[i], sizeof *routes) != 0) match++;
        if (match == count) apply_route(delete_route, device, &previous[i]);
    }
    memcpy(previous, routes, count * sizeof *routes);
    previous_count = count;
}

_Noreturn static void run_helper(int device) {
    static const struct user UNPRIVILEGED_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    struct update update;
    if (!switch_credentials(&UNPRIVILEGED_USER, 1ULL << CAP_NET_ADMIN) || !allow_address_helper_syscalls())
        _exit(1);
    for (ssize_t length; (length = recv(0, &update, sizeof update, 0)) >= (ssize_t)sizeof update.type;) {
        size_t size = (size_t)length - sizeof update.type;
        if (update.type == MESSAGE_ROUTES)
            replace_routes(device, update.routes, size / sizeof *update.routes);
        else
            for (size_t i = 0; i < size / sizeof *update.addresses && i < MAX_HOME_ADDRESSES; i++)
                add_once(device, &update.addresses[i]);
    }
    _exit(0);
}

bool start_address_helper(int device) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return false;
    pid_t child = fork();
    if (child == 0) {
        dup2(pair[0], 0);
        close_range(1, ~0U, 0);
        run_helper(device);
    }
    close(pair[0]);
    helper_socket = pair[1];
    return child > 0;
}

int address_helper_socket(void) {
    return helper_socket;
}

static void send_update(enum message type, const struct reader *reader, size_t max_size) {
    struct update update = {.type = type};
    size_t size = bytes_left(reader);
    if (size > max_size) return;
    memcpy((char *)&update + sizeof update.type, reader->pos, size);
    send(helper_socket, &update, sizeof update.type + size, MSG_DONTWAIT | MSG_NOSIGNAL);
}

void handle_addresses(const struct reader *reader) {
    send_update(MESSAGE_ADDRESSES, reader, MAX_HOME_ADDRESSES * sizeof(struct home_address));
}

void handle_routes(const struct reader *reader) {
    send_update(MESSAGE_ROUTES, reader, MAX_HOME_ROUTES * sizeof(struct home_route));
}
