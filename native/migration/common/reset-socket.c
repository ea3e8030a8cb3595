/*
 * Makes a TCP socket that CRIU restored without its connection look as if the peer had reset the connection.
 * When an established socket is disconnected with connect(AF_UNSPEC), the kernel records ECONNRESET and
 * reports the error on the next operation. This module therefore connects the socket without a real peer, and
 * then disconnects the socket.
 */
#include "migration/common/reset-socket.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const struct sockaddr UNSPEC_ADDRESS = {.sa_family = AF_UNSPEC};

static bool try_connect(int fd, const void *address, socklen_t size) {
    return connect(fd, address, size) == 0 || errno == EINPROGRESS;
}

/* Connects to a port, in network byte order, of the first loopback address that suits the socket. */
static bool connect_to_loopback(int fd, in_port_t port) {
    const struct sockaddr_in ipv4 = {
        .sin_family = AF_INET, .sin_port = port, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct sockaddr_in6 ipv6 = {
        .sin6_family = AF_INET6, .sin6_port = port, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    struct sockaddr_in6 mapped = {.sin6_family = AF_INET6, .sin6_port = port};
    memcpy(mapped.sin6_addr.s6_addr + 10, "\xff\xff\x7f\0\0\1", 6);
    return try_connect(fd, &ipv6, sizeof ipv6) || try_connect(fd, &mapped, sizeof mapped) ||
           try_connect(fd, &ipv4, sizeof ipv4);
}

/* In repair mode, connect(2) sends no packets. */
static bool connect_in_repair_mode(int fd) {
    const int on = TCP_REPAIR_ON, off = TCP_REPAIR_OFF_NO_WP;
    if (setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &on, sizeof on) != 0) return false;
    bool is_connected = connect_to_loopback(fd, htons(9));
    return setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &off, sizeof off) == 0 && is_connected;
}

/*
 * Connects the socket to its own port (TCP simultaneous open). Does not wait for the handshake, because the
 * kernel also records ECONNRESET for a socket that is still connecting.
 */
static bool connect_to_itself(int fd) {
    struct sockaddr_in6 own = {0}; /* an IPv4 address has its family and port at the same offsets */
    socklen_t size = sizeof own;
    int flags = fcntl(fd, F_GETFL);
    if (getsockname(fd, (void *)&own, &size) != 0) return false;
    own = (struct sockaddr_in6){.sin6_family = own.sin6_family};
    if (bind(fd, (void *)&own, size) != 0 && errno != EINVAL) return false; /* EINVAL: already bound */
    if (getsockname(fd, (void *)&own, &size) != 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK) != 0)
        return false;
    bool is_connected = connect_to_loopback(fd, own.sin6_port);
    fcntl(fd, F_SETFL, flags);
    return is_connected;
}

static void connect_and_reset(int fd, bool (*connect_without_peer)(int fd)) {
    int protocol = 0, reuse_address = 0; /* SO_REUSEADDR is saved, because repair mode clears it */
    socklen_t size = sizeof protocol, reuse_size = sizeof reuse_address;
    if (getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) != 0 || protocol != IPPROTO_TCP) return;
    getsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, &reuse_size);
    connect(fd, &UNSPEC_ADDRESS, sizeof UNSPEC_ADDRESS); /* undo CRIU's shutdown of the socket */
    /*
     * Disconnecting an established socket resets the connection, and leaves ECONNRESET pending for the next
     * operation.
     */
    if (connect_without_peer(fd)) connect(fd, &UNSPEC_ADDRESS, sizeof UNSPEC_ADDRESS);
    shutdown(fd, SHUT_RDWR);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, sizeof reuse_address);
}

void reset_socket(int fd) {
    connect_and_reset(fd, connect_to_itself);
}

void reset_sandbox_socket(int fd) {
    connect_and_reset(fd, connect_in_repair_mode);
}
