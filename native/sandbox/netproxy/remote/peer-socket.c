/*
 * Peer sockets of krg-netproxy's remote endpoint. A peer socket is a local TCP socket that impersonates the
 * real peer of a guest (a migrated process). Peer sockets live in their own network namespace, in which every
 * address is local, so each can bind the address that the guest expects.
 */
#include "sandbox/netproxy/remote/peer-socket.h"

#include "sandbox/netproxy/common/sockets.h"

#include <errno.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { OPTION_MSS = 2, OPTION_WSCALE = 3, OPTION_SACK_OK = 4 }; /* RFC 9293, 7323, 2018 */

static bool set_option(int fd, int level, int name, const void *value, socklen_t size) {
    return setsockopt(fd, level, name, value, size) == 0;
}

static bool set_tcp_option(int fd, int name, int value) {
    return set_option(fd, IPPROTO_TCP, name, &value, sizeof value);
}

/*
 * Opens a TCP socket bound to `address`. In TCP_REPAIR mode, bind(2) skips the conflict check against all
 * other sockets with that address.
 */
static int open_bound_socket(const struct address *address, bool repair_mode) {
    static const int ENABLED = 1;
    union socket_address socket_address;
    socklen_t size = to_sockaddr(address, &socket_address);
    int fd = socket(family_of(address), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    /* Every address is local in this namespace, but for IPv6 bind(2) still needs IP_FREEBIND. */
    if (fd >= 0 &&
        (repair_mode ? set_tcp_option(fd, TCP_REPAIR, TCP_REPAIR_ON)
                     : set_option(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED)) &&
        set_option(fd, IPPROTO_IP, IP_FREEBIND, &ENABLED, sizeof ENABLED) &&
        bind(fd, &socket_address.any, size) == 0)
        return fd;
    if (fd >= 0) close(fd);
    return -1;
}

/* Sets the options that the handshake negotiated (TCP_REPAIR_OPTIONS) and the initial TCP windows. */
static bool set_negotiated_options(int fd, const struct packet *packet, int own_scale) {
    struct tcp_repair_opt options[3] = {{OPTION_MSS, packet->mss != 0 ? packet->mss : 536}};
    socklen_t count = 1;
    if (packet->window_scale >= 0)
        options[count++] = (struct tcp_repair_opt){OPTION_WSCALE, (uint32_t)packet->window_scale |
                                                                      (uint32_t)own_scale << 16};
    if (packet->has_sack) options[count++] = (struct tcp_repair_opt){OPTION_SACK_OK, 0};
    const struct tcp_repair_window window = {.snd_wl1 = packet->sequence,
                                             .snd_wnd = 65535,
                                             .max_window = 65535,
                                             .rcv_wnd = 65535,
                                             .rcv_wup = packet->sequence + 1};
    return set_option(fd, IPPROTO_TCP, TCP_REPAIR_OPTIONS, options, count * sizeof *options) &&
           set_option(fd, IPPROTO_TCP, TCP_REPAIR_WINDOW, &window, sizeof window);
}

bool enable_delayed_acks(int fd) {
    return set_tcp_option(fd, TCP_QUICKACK, 0);
}

static int close_and_fail(int fd) {
    int error = errno;
    close(fd);
    errno = error;
    return -1;
}

/* Opens a socket that is connected to the guest and still in repair mode. */
static int open_connected_socket(const struct endpoints *endpoints, uint32_t next_sent,
                                 uint32_t next_received) {
    union socket_address guest_address;
    socklen_t size = to_sockaddr(&endpoints->local, &guest_address);
    int fd = open_bound_socket(&endpoints->remote, true);
    if (fd < 0) return -1;
    bool ok = set_tcp_option(fd, TCP_REPAIR_QUEUE, TCP_SEND_QUEUE) &&
              set_tcp_option(fd, TCP_QUEUE_SEQ, (int)next_sent) &&
              set_tcp_option(fd, TCP_REPAIR_QUEUE, TCP_RECV_QUEUE) &&
              set_tcp_option(fd, TCP_QUEUE_SEQ, (int)next_received) &&
              set_tcp_option(fd, TCP_REPAIR_QUEUE, TCP_NO_QUEUE) &&
              connect(fd, &guest_address.any, size) == 0;
    return ok ? fd : close_and_fail(fd);
}

int create_placeholder_socket(const struct endpoints *endpoints) {
    return open_connected_socket(endpoints, 0, 0);
}

int continue_peer_socket(const struct packet *packet, uint32_t sequence, int window_scale) {
    int fd = open_connected_socket(&packet->endpoints, sequence + 1, packet->sequence + 1);
    return fd < 0 || set_negotiated_options(fd, packet, window_scale) ? fd : close_and_fail(fd);
}

static bool leave_repair_mode(int fd, int mode) {
    /* Set SO_REUSEADDR after leaving repair mode, which clears it. Other peer sockets share the address. */
    static const int ENABLED = 1;
    return set_tcp_option(fd, TCP_REPAIR, mode) &&
           set_option(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED) &&
           set_tcp_option(fd, TCP_NODELAY, 1) && enable_delayed_acks(fd);
}

void activate_peer_socket(int fd) {
    leave_repair_mode(fd, TCP_REPAIR_OFF);
}

int create_peer_socket(const struct packet *packet, uint32_t sequence) {
    int fd = continue_peer_socket(packet, sequence, WINDOW_SCALE);
    return fd < 0 || leave_repair_mode(fd, TCP_REPAIR_OFF_NO_WP) ? fd : close_and_fail(fd);
}

int connect_peer_socket(const struct endpoints *endpoints) {
    union socket_address guest_address;
    socklen_t size = to_sockaddr(&endpoints->local, &guest_address);
    int fd = open_bound_socket(&endpoints->remote, false);
    if (fd < 0 || connect(fd, &guest_address.any, size) == 0 || errno == EINPROGRESS) return fd;
    return close_and_fail(fd);
}

void append_unacknowledged(int fd, size_t size, struct ring *to) {
    static const int ENABLED = 1;
    int queued_bytes = 0;
    ioctl(fd, SIOCOUTQ, &queued_bytes);
    unsigned char *bytes = malloc((size_t)queued_bytes + 1);
    if (bytes == NULL) kill_self();
    set_tcp_option(fd, TCP_REPAIR, TCP_REPAIR_ON);
    set_tcp_option(fd, TCP_REPAIR_QUEUE, TCP_SEND_QUEUE);
    ssize_t count = recv(fd, bytes, (size_t)queued_bytes, MSG_PEEK | MSG_DONTWAIT);
    set_tcp_option(fd, TCP_REPAIR_QUEUE, TCP_NO_QUEUE);
    set_tcp_option(fd, TCP_REPAIR, TCP_REPAIR_OFF_NO_WP);
    set_option(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED);
    if (count >= (ssize_t)size) ring_append(to, bytes + count - size, size);
    free(bytes);
}
