/*
 * ICMP echo (ping) in krg-netproxy's home endpoint. Each ping socket of a guest (a process that runs on a
 * remote node) gets a matching unprivileged ICMP datagram socket on the home node.
 */
#include "sandbox/netproxy/home/ping.h"

#include "base/system/clock.h"
#include "sandbox/netproxy/common/sockets.h"

#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { MAX_PING_SOCKETS = 64, MAX_BYTES = 65536, ICMP_BYTES = 8 };

/* When the table is full, the least recently used socket is closed. */
static struct ping_socket {
    struct event_handler handler;
    int fd; /* 0: unused slot */
    struct address local;
    long long last_used_ms;
} ping_sockets[MAX_PING_SOCKETS];

/*
 * Reports a failed echo request. The remote endpoint turns the report into an ICMP error, as the guest would
 * get at home.
 */
static void send_echo_error(const struct endpoints *endpoints, int error, const unsigned char *request,
                            size_t size) {
    unsigned char head[4 + sizeof *endpoints];
    memcpy(write_u32(head, (uint32_t)error), endpoints, sizeof *endpoints);
    if (link_has_capacity(&peer)) link_send(&peer, MESSAGE_ECHO_ERROR, 0, head, sizeof head, request, size);
}

static void forward_errors(const struct ping_socket *ping) {
    static unsigned char bytes[MAX_BYTES];
    union socket_address remote;
    int error;
    for (ssize_t size; (size = read_error_queue(ping->fd, bytes, sizeof bytes, &remote, &error)) >= 0;) {
        const struct endpoints endpoints = {ping->local, from_sockaddr(&remote)};
        if (error != 0 && size >= ICMP_BYTES) send_echo_error(&endpoints, error, bytes, (size_t)size);
    }
}

static void forward_replies(struct event_handler *self, uint32_t events) {
    static unsigned char bytes[MAX_BYTES];
    const struct ping_socket *ping = (struct ping_socket *)self;
    union socket_address remote;
    socklen_t remote_size = sizeof remote;
    if ((events & EPOLLERR) != 0) forward_errors(ping);
    ssize_t size = recvfrom(ping->fd, bytes, sizeof bytes, MSG_DONTWAIT, &remote.any, &remote_size);
    if (size < ICMP_BYTES || !link_has_capacity(&peer)) return;
    const struct endpoints endpoints = {ping->local, from_sockaddr(&remote)};
    link_send(&peer, MESSAGE_ECHO, 0, &endpoints, sizeof endpoints, bytes, (size_t)size);
}

static struct ping_socket *get_ping_socket(const struct address *local, int epoll_fd) {
    struct ping_socket *oldest = &ping_sockets[0];
    for (int i = 0; i < MAX_PING_SOCKETS; i++) {
        if (ping_sockets[i].fd > 0 && is_same_address(&ping_sockets[i].local, local)) return &ping_sockets[i];
        if (ping_sockets[i].last_used_ms < oldest->last_used_ms) oldest = &ping_sockets[i];
    }
    if (oldest->fd > 0) close(oldest->fd);
    *oldest = (struct ping_socket){.handler.handle = forward_replies, .local = *local};
    errno = 0;
    oldest->fd = socket(family_of(local), SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK,
                        local->family == 4 ? IPPROTO_ICMP : IPPROTO_ICMPV6);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = oldest};
    if (oldest->fd > 0) enable_error_queue(oldest->fd, local->family == 6);
    if (oldest->fd > 0) epoll_ctl(epoll_fd, EPOLL_CTL_ADD, oldest->fd, &event);
    return oldest;
}

void send_echo(struct reader *reader, int epoll_fd) {
    struct endpoints endpoints;
    read_field(reader, &endpoints, sizeof endpoints);
    if (!reader->ok || bytes_left(reader) < ICMP_BYTES) return;
    struct ping_socket *ping = get_ping_socket(&endpoints.local, epoll_fd);
    ping->last_used_ms = now_ms();
    int error =
        ping->fd > 0 ? send_to_address(ping->fd, &endpoints.remote, reader->pos, bytes_left(reader)) : errno;
    /* Report failures, including a failed socket(2): not every user is allowed to open ping sockets. */
    if (error != 0 && error != EAGAIN) send_echo_error(&endpoints, error, reader->pos, bytes_left(reader));
}
