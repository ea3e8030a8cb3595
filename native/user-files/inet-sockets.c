/*
 * Describes TCP and UDP sockets for the `descriptors` query of krg-user-files. Each socket is queried through
 * a copy of its descriptor. The tables in /proc/net are avoided because reading them walks the sockets of all
 * network namespaces, which takes longer the larger the machine is.
 */
#include "user-files/user-files.h"

#include <arpa/inet.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/*
 * SO_PEERNAME. Unlike getpeername(2), this option also works while a socket is still connecting. The
 * requested length must not exceed the size of the address.
 */
enum { PEER_NAME = 28 };

/* TCP states. Their header conflicts with linux/tcp.h, which has the complete struct tcp_info. */
enum { TCP_CLOSE = 7, TCP_LISTEN = 10 };

/*
 * Returns the bytes transferred over a connection, plus a penalty per small segment. After a migration, all
 * traffic passes through the home node, where a short message costs as much as many bytes of bulk data.
 */
static long weighted_traffic_bytes(const struct tcp_info *info) {
    enum { FULL_SEGMENT_BYTES = 1000, SMALL_SEGMENT_COST_BYTES = 24000 };
    long bytes = (long)(info->tcpi_bytes_acked + info->tcpi_bytes_received);
    long small_segments =
        (long)info->tcpi_data_segs_in + info->tcpi_data_segs_out - bytes / FULL_SEGMENT_BYTES;
    return bytes + (small_segments > 0 ? small_segments * SMALL_SEGMENT_COST_BYTES : 0);
}

/* Formats an address as "10.0.0.1:80" or "[fd00::1]:80". */
static void format_address(const struct sockaddr_storage *socket_address, char *text, size_t size) {
    const struct sockaddr_in *ipv4 = (const void *)socket_address;
    const struct sockaddr_in6 *ipv6 = (const void *)socket_address;
    char address[INET6_ADDRSTRLEN] = "";
    bool is_ipv6 = socket_address->ss_family == AF_INET6;
    inet_ntop(socket_address->ss_family, is_ipv6 ? (const void *)&ipv6->sin6_addr : &ipv4->sin_addr, address,
              sizeof address);
    snprintf(text, size, is_ipv6 ? "[%s]:%u" : "%s:%u", address, ntohs(ipv4->sin_port));
}

/* Fills in the state and the addresses, but only if the socket is bound to a port. */
static void describe_socket(int fd, int state, struct socket_summary *summary) {
    struct sockaddr_storage local_address = {0}, remote_address = {0};
    socklen_t size = sizeof local_address;
    if (getsockname(fd, (void *)&local_address, &size) != 0 ||
        ((struct sockaddr_in *)(void *)&local_address)->sin_port == 0)
        return;
    format_address(&local_address, summary->local, sizeof summary->local);
    if (state != 0 && state != TCP_LISTEN &&
        getsockopt(fd, SOL_SOCKET, PEER_NAME, &remote_address, &size) == 0)
        format_address(&remote_address, summary->remote, sizeof summary->remote);
    summary->tcp_state = state;
}

void inspect_socket(int fd, struct socket_summary *summary) {
    int protocol = 0, unread = 0;
    socklen_t size = sizeof protocol;
    struct tcp_info info = {0};
    socklen_t info_size = sizeof info;
    *summary = (struct socket_summary){0};
    if (getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) != 0) return;
    summary->is_idle = protocol == IPPROTO_UDP || protocol == IPPROTO_ICMP || protocol == IPPROTO_ICMPV6;
    if (protocol == IPPROTO_UDP) describe_socket(fd, 0, summary);
    if (protocol != IPPROTO_TCP || getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &info_size) != 0) return;
    summary->traffic = weighted_traffic_bytes(&info);
    if (info.tcpi_state != TCP_CLOSE) describe_socket(fd, info.tcpi_state, summary);
    else summary->is_idle = ioctl(fd, SIOCINQ, &unread) == 0 && unread == 0;
}
