/*
 * Describes TCP and UDP sockets for the `descriptors` query of krg-user-files. Each socket is queried through
 * a copy of its descriptor. The tables in /proc/net are avoided because reading them walks the sockets of all
 * network namespaces, which takes longer the larger the machine is. Also finds the queues of Unix, netlink
 * and UDP sockets that CRIU cannot dump.
 */
#include "migration/user-files/user-files.h"

#include "base/files/text-files.h"

#include <arpa/inet.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <linux/udp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/*
 * SO_PEERNAME. Unlike getpeername(2), this option also works while a socket is still connecting. The
 * requested length must not exceed the size of the address.
 */
enum { PEER_NAME = 28 };

enum { PASS_PIDFD = 76 }; /* SO_PASSPIDFD, since Linux 6.5 */

/* TCP states. Their header conflicts with linux/tcp.h, which has the complete struct tcp_info. */
enum { TCP_SYN_SENT = 2, TCP_CLOSE = 7, TCP_LISTEN = 10 };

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

/* Returns the value of an integer option, or 0 if the socket has no such option. */
static int read_option(int fd, int level, int name) {
    int value = 0;
    return getsockopt(fd, level, name, &value, &(socklen_t){sizeof value}) == 0 ? value : 0;
}

static bool has_queued(int fd, unsigned long request) {
    int bytes = 0;
    return ioctl(fd, request, &bytes) == 0 && bytes > 0;
}

/* Unlike SO_ERROR, poll(2) leaves a pending error in place. */
static int poll_events(int fd) {
    struct pollfd state = {.fd = fd, .events = POLLIN | POLLPRI | POLLRDHUP};
    return poll(&state, 1, 0) == 1 ? state.revents : 0;
}

/* Whether an unread message carries descriptors (SCM_RIGHTS). */
static bool has_unread_descriptors(int fd) {
    char path[40], info[512];
    snprintf(path, sizeof path, "/proc/self/fdinfo/%d", fd);
    return read_text(path, info, sizeof info) > 0 && strstr(info, "\nscm_fds:") != NULL &&
           strstr(info, "\nscm_fds: 0\n") == NULL;
}

/* Returns the state of a receive queue that CRIU would not restore exactly, or 0. */
static SocketState unix_queue_state(int fd, int type, int events) {
    int peek_offset = -1;
    getsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &peek_offset, &(socklen_t){sizeof peek_offset});
    if (peek_offset >= 0) return SOCKET_STATE__PEEK_OFFSET;
    if ((events & POLLPRI) != 0) return SOCKET_STATE__UNREAD_URGENT;
    if ((events & POLLIN) == 0) return 0;
    if (has_unread_descriptors(fd)) return SOCKET_STATE__UNREAD_DESCRIPTORS;
    const bool has_bytes = has_queued(fd, SIOCINQ);
    /* CRIU stops at an empty message. No call shows whether one is queued behind the first message. */
    if (type != SOCK_STREAM && (has_bytes || (events & POLLRDHUP) == 0)) return SOCKET_STATE__UNREAD_MESSAGES;
    if (has_bytes && (events & POLLERR) != 0) return SOCKET_STATE__UNREAD_RESET;
    const bool has_credentials = has_bytes && (read_option(fd, SOL_SOCKET, SO_PASSCRED) != 0 ||
                                               read_option(fd, SOL_SOCKET, PASS_PIDFD) != 0);
    return has_credentials ? SOCKET_STATE__UNREAD_METADATA : 0;
}

static SocketState unix_socket_state(int fd) {
    if (read_option(fd, SOL_SOCKET, SO_ACCEPTCONN) != 0) return 0;
    const int events = poll_events(fd), type = read_option(fd, SOL_SOCKET, SO_TYPE);
    const SocketState queue = unix_queue_state(fd, type, events);
    if (queue != 0) return queue;
    if (type != SOCK_DGRAM && (events & POLLERR) != 0) return SOCKET_STATE__BROKEN;
    /* An unconnected socket reports POLLHUP too. */
    if (type == SOCK_DGRAM || (events & POLLHUP) != 0) return 0;
    return has_queued(fd, SIOCOUTQ) ? SOCKET_STATE__UNIX_SENDING : SOCKET_STATE__UNIX_CONNECTED;
}

static SocketState socket_state(int fd, int protocol) {
    if (protocol == IPPROTO_TCP) return 0; /* the most numerous sockets need no further call */
    const int domain = read_option(fd, SOL_SOCKET, SO_DOMAIN);
    if (domain == AF_UNIX) return unix_socket_state(fd);
    if (domain == AF_NETLINK) return (poll_events(fd) & POLLIN) != 0 ? SOCKET_STATE__UNREAD_NETLINK : 0;
    if (protocol == IPPROTO_UDP && (poll_events(fd) & POLLERR) != 0) return SOCKET_STATE__UNREAD_ERROR;
    const bool is_corked = protocol == IPPROTO_UDP && read_option(fd, IPPROTO_UDP, UDP_CORK) != 0;
    return is_corked && has_queued(fd, SIOCOUTQ) ? SOCKET_STATE__CORKED : 0;
}

/*
 * Returns the name of an option that is set and that a migration cannot preserve, or NULL. Such an option
 * refers to a network device of this node, has state that cannot be read, or is rejected by CRIU.
 */
static const char *find_unsupported_option(int fd, int protocol) {
    static const struct {
        int level, name;
        const char *text;
    } OPTIONS[] = {{SOL_SOCKET, SO_ZEROCOPY, "SO_ZEROCOPY"},
                   {IPPROTO_IP, IP_OPTIONS, "IP_OPTIONS"},
                   {IPPROTO_IP, IP_UNICAST_IF, "IP_UNICAST_IF"},
                   {IPPROTO_IPV6, IPV6_UNICAST_IF, "IPV6_UNICAST_IF"},
                   {IPPROTO_IPV6, IPV6_MULTICAST_IF, "IPV6_MULTICAST_IF"},
                   {IPPROTO_TCP, TCP_ULP, "TCP_ULP"},
                   {IPPROTO_UDP, UDP_CORK, "UDP_CORK"},
                   {IPPROTO_UDP, UDP_ENCAP, "UDP_ENCAP"},
                   /* Last, because the agent accepts this option in a sandbox. */
                   {SOL_SOCKET, SO_BINDTOIFINDEX, "SO_BINDTODEVICE"}};
    const int domain = read_option(fd, SOL_SOCKET, SO_DOMAIN);
    if (domain != AF_INET && domain != AF_INET6) return NULL;
    for (size_t i = 0; i < sizeof OPTIONS / sizeof *OPTIONS; i++) {
        const int level = OPTIONS[i].level;
        /* accept(2) stores the incoming interface in this option, which has no effect on TCP. */
        if (protocol == IPPROTO_TCP && level == IPPROTO_IPV6 && OPTIONS[i].name == IPV6_MULTICAST_IF)
            continue;
        const bool applies = level == SOL_SOCKET || level == IPPROTO_IP || level == protocol ||
                             (level == IPPROTO_IPV6 && domain == AF_INET6);
        if (applies && read_option(fd, level, OPTIONS[i].name) != 0) return OPTIONS[i].text;
    }
    return NULL;
}

static bool has_port(int fd) {
    struct sockaddr_in6 address = {0}; /* the port has the same offset in struct sockaddr_in */
    return getsockname(fd, (void *)&address, &(socklen_t){sizeof address}) == 0 && address.sin6_port != 0;
}

void inspect_socket(int fd, struct socket_summary *summary) {
    int protocol = 0, unread = 0;
    socklen_t size = sizeof protocol;
    struct tcp_info info = {0};
    socklen_t info_size = sizeof info;
    *summary = (struct socket_summary){0};
    if (getsockopt(fd, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) != 0) return;
    summary->state = socket_state(fd, protocol);
    summary->unsupported_option = find_unsupported_option(fd, protocol);
    summary->is_idle = protocol == IPPROTO_UDP || protocol == IPPROTO_ICMP || protocol == IPPROTO_ICMPV6;
    if (protocol == IPPROTO_UDP) describe_socket(fd, 0, summary);
    if (protocol != IPPROTO_TCP || getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &info_size) != 0) return;
    summary->traffic = weighted_traffic_bytes(&info);
    if (info.tcpi_state != TCP_CLOSE) describe_socket(fd, info.tcpi_state, summary);
    else summary->is_idle = ioctl(fd, SIOCINQ, &unread) == 0 && unread == 0;
    /* After a connection has failed or ended, the socket still shows its former port, but has a segment size.
     */
    if (info.tcpi_state == TCP_CLOSE && info.tcpi_advmss == 0 && has_port(fd))
        summary->state = SOCKET_STATE__BOUND_PORT;
    else if (info.tcpi_state == TCP_CLOSE && (poll_events(fd) & POLLERR) != 0)
        summary->state = SOCKET_STATE__BROKEN;
    else if (info.tcpi_state == TCP_SYN_SENT) summary->state = SOCKET_STATE__CONNECTING;
}
