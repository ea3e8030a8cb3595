/*
 * Makes a TCP socket that CRIU restored without its connection look as if the peer had reset the connection.
 * When an established socket is disconnected with connect(AF_UNSPEC), the kernel records ECONNRESET and
 * reports the error on the next operation. This module fakes an established connection with TCP_REPAIR and
 * then disconnects the socket.
 */
#include "lib/reset-socket.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const struct sockaddr UNSPEC_ADDRESS = {.sa_family = AF_UNSPEC};

/*
 * Puts the socket into the established state without a real peer. In repair mode, connect() sends no packets.
 */
static bool connect_in_repair_mode(int fd) {
    const int on = TCP_REPAIR_ON, off = TCP_REPAIR_OFF_NO_WP;
    const struct sockaddr_in ipv4 = {
        .sin_family = AF_INET, .sin_port = htons(9), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct sockaddr_in6 ipv6 = {
        .sin6_family = AF_INET6, .sin6_port = htons(9), .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    struct sockaddr_in6 mapped = {.sin6_family = AF_INET6, .sin6_port = htons(9)};
    memcpy(mapped.sin6_addr.s6_addr + 10, "\xff\xff\x7f\0\0\1", 6);
    if (setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &on, sizeof on) != 0) return false;
    bool is_connected = connect(fd, (const void *)&ipv6, sizeof ipv6) == 0 ||
                        connect(fd, (const void *)&mapped, sizeof mapped) == 0 ||
                        connect(fd, (const void *)&ipv4, sizeof ipv4) == 0;
    return setsockopt(fd, IPPROTO_TCP, TCP_REPAIR, &off, sizeof off) == 0 && is_connected;
}

void reset_socket(int fd) {
    int protocol = 0, reuse_address = 0; /* SO_REUSEADDR is saved, because repair mode clears it */
    socklen_t size = sizeof protocol, reuse_size = sizeof reuse_address;
    if (getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) != 0 || protocol != IPPROTO_TCP) return;
    getsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, &reuse_size);
    connect(fd, &UNSPEC_ADDRESS, sizeof UNSPEC_ADDRESS); /* undo CRIU's shutdown of the socket */
    /*
     * Disconnecting an established socket resets the connection, and leaves ECONNRESET pending for the next
     * operation.
     */
    if (connect_in_repair_mode(fd)) connect(fd, &UNSPEC_ADDRESS, sizeof UNSPEC_ADDRESS);
    shutdown(fd, SHUT_RDWR);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse_address, sizeof reuse_address);
}
