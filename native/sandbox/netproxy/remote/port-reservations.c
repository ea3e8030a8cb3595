/*
 * Port reservations of krg-netproxy's remote endpoint. A guest (a migrated process) must get EADDRINUSE for a
 * port that is in use on its home node. A child process in the guests' network namespace therefore binds a
 * placeholder socket to each such port, under the guests' UID, and never listens on it.
 */
#include "sandbox/netproxy/remote/port-reservations.h"

#include "base/privileges/privileges.h"
#include "base/system/clock.h"
#include "sandbox/netproxy/common/flows.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/common/syscalls.h"

#include <linux/capability.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

static const int REFRESH_INTERVAL_MS = 2000, BUFFER_BYTES = 1 << 20;

/* The payload of the home endpoint's MESSAGE_USED_PORTS. */
struct port_list_chunk {
    uint32_t user, offset, total;
    struct port ports[PORTS_PER_MESSAGE];
};

/* One placeholder socket. The array of reservations is sorted by port. */
struct reservation {
    struct port port;
    int fd;
};

static int holder_socket = -1;

static int compare_ports(const void *left, const void *right) {
    return memcmp(left, right, sizeof(struct port));
}

static bool set_socket_option(int fd, int name, const void *value, socklen_t size) {
    return setsockopt(fd, SOL_SOCKET, name, value, size) == 0;
}

/*
 * Binds a placeholder socket to `port`. Returns the socket, or -1.
 *
 * The home node's list may be stale, so CRIU must be able to restore a guest's socket on a reserved port.
 * That works because both sockets have SO_REUSEPORT and the same user. UDP placeholders also set
 * SO_REUSEADDR, so that a guest that sets SO_REUSEADDR can share the port, as it could at home. A UDP
 * placeholder is bound to the loopback device and receives nothing, since all traffic arrives through the TUN
 * device.
 */
static int bind_port(const struct port *port) {
    static const int ENABLED = 1;
    const int ipv6_only = port->ipv6_only;
    union socket_address socket_address;
    socklen_t size = to_sockaddr(&port->address, &socket_address);
    bool is_stream = port->protocol == IPPROTO_TCP;
    int fd = socket(family_of(&port->address), (is_stream ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC, 0);
    if (port->address.family == 6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &ipv6_only, sizeof ipv6_only);
    if (fd < 0 || (set_socket_option(fd, SO_REUSEPORT, &ENABLED, sizeof ENABLED) &&
                   (is_stream || (set_socket_option(fd, SO_REUSEADDR, &ENABLED, sizeof ENABLED) &&
                                  set_socket_option(fd, SO_BINDTODEVICE, "lo", sizeof "lo"))) &&
                   bind(fd, &socket_address.any, size) == 0))
        return fd;
    close(fd);
    return -1;
}

/*
 * Makes the reservations match `wanted`, and returns their new count. A port that a guest currently holds
 * cannot be reserved, and is tried again with the next list.
 */
static size_t update_reservations(struct reservation *reserved, size_t count, struct port *wanted,
                                  size_t wanted_count) {
    size_t kept = 0;
    qsort(wanted, wanted_count, sizeof *wanted, compare_ports);
    for (size_t i = 0; i < count; i++) {
        if (bsearch(&reserved[i], wanted, wanted_count, sizeof *wanted, compare_ports) != NULL)
            reserved[kept++] = reserved[i];
        else close(reserved[i].fd);
    }
    count = kept;
    for (size_t i = 0; i < wanted_count; i++) {
        bool is_duplicate = i > 0 && compare_ports(&wanted[i - 1], &wanted[i]) == 0;
        if (is_duplicate || bsearch(&wanted[i], reserved, kept, sizeof *reserved, compare_ports) != NULL)
            continue;
        int fd = bind_port(&wanted[i]);
        if (fd >= 0) reserved[count++] = (struct reservation){wanted[i], fd};
    }
    if (count > kept) qsort(reserved, count, sizeof *reserved, compare_ports);
    return count;
}

_Noreturn static void run_port_holder(int list_socket, uint32_t mapped_uid) {
    static struct port_list_chunk chunk;
    static struct port wanted[MAX_USED_PORTS];
    static struct reservation reserved[MAX_USED_PORTS];
    size_t count = 0, received = 0;
    bool has_switched_user = false;
    sigset_t all;
    /* The holder's exit resets all connections, and the user's `pkill -u` includes the holder. */
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    if (!allow_port_holder_syscalls()) _exit(1);
    for (ssize_t size; (size = recv(list_socket, &chunk, sizeof chunk, 0)) > 0;) {
        if (size == sizeof(uint32_t)) { /* from confirm_reservations() */
            if (write(list_socket, &chunk, sizeof(uint32_t)) < 0) break;
            continue;
        }
        const struct user user = {.uid = mapped_uid != 0 ? mapped_uid : chunk.user, .gid = UNPRIVILEGED_UID};
        size_t chunk_count = ((size_t)size - offsetof(struct port_list_chunk, ports)) / sizeof *wanted;
        if (!has_switched_user && !switch_credentials(&user, 1ULL << CAP_NET_BIND_SERVICE)) break;
        has_switched_user = true;
        if (chunk.offset == 0) received = 0;
        /* skip the rest of a list that has lost a chunk or is too long */
        if (chunk.offset != received || received + chunk_count > MAX_USED_PORTS) continue;
        memcpy(wanted + received, chunk.ports, chunk_count * sizeof *wanted);
        received += chunk_count;
        if (received == chunk.total) count = update_reservations(reserved, count, wanted, received);
    }
    _exit(0);
}

bool start_port_holder(uint32_t mapped_uid) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return false;
    pid_t child = fork();
    if (child == 0) {
        dup2(pair[0], 0);
        close_range(1, ~0U, 0);
        run_port_holder(0, mapped_uid);
    }
    close(pair[0]);
    holder_socket = pair[1];
    set_socket_option(holder_socket, SO_SNDBUFFORCE, &BUFFER_BYTES, sizeof BUFFER_BYTES);
    return child > 0;
}

void request_used_ports(void) {
    static long long requested_ms;
    if (!peer.is_established || (requested_ms != 0 && now_ms() - requested_ms < REFRESH_INTERVAL_MS)) return;
    requested_ms = now_ms();
    link_send(&peer, MESSAGE_USED_PORTS, 0, NULL, 0, NULL, 0);
}

void handle_used_ports(const struct reader *reader) {
    size_t size = bytes_left(reader);
    if (size >= offsetof(struct port_list_chunk, ports) && size <= sizeof(struct port_list_chunk))
        send(holder_socket, reader->pos, size, MSG_DONTWAIT | MSG_NOSIGNAL);
}

void confirm_reservations(uint32_t id) {
    send(holder_socket, &id, sizeof id, MSG_DONTWAIT | MSG_NOSIGNAL);
}

int reservation_socket(void) {
    return holder_socket;
}
