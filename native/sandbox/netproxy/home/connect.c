/*
 * Outgoing TCP connections in krg-netproxy's home endpoint. When a guest (a process that runs on a remote
 * node) calls connect(2), this module makes the real connection on the home node, with the user's
 * credentials.
 */
#include "sandbox/netproxy/home/connect.h"

#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/home/flow-pairs.h"
#include "sandbox/netproxy/home/port-conflicts.h"
#include "sandbox/netproxy/home/ports.h"

#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

static int loop_epoll_fd;

static void finish_connect(struct flow *flow, int error) {
    int fd = flow->socket;
    if (fd >= 0) epoll_ctl(loop_epoll_fd, EPOLL_CTL_DEL, fd, NULL);
    flow->socket = -1;
    if (error == 0) {
        answer_flow(flow, fd, 0);
        pair_flow(flow);
        return;
    }
    if (fd >= 0) close(fd);
    answer_flow(flow, -1, error);
}

static void handle_connect_event(struct event_handler *self, uint32_t events) {
    struct flow *flow = (struct flow *)((char *)self - offsetof(struct flow, connect_handler));
    int error = 0;
    socklen_t size = sizeof error;
    (void)events;
    if (flow->socket < 0 || getsockopt(flow->socket, SOL_SOCKET, SO_ERROR, &error, &size) != 0) return;
    /* The port's owner may have changed while the SYN was being retransmitted. */
    if (error == 0 && is_misdirected(IPPROTO_TCP, &flow->endpoints.remote)) error = ECONNREFUSED;
    finish_connect(flow, error);
}

/*
 * Opens the socket. With `keeps_port`, binds the source port that the guest's socket has on the remote node,
 * if that port is free, because some programs tell their peers which port they use.
 */
static int open_socket(const struct flow *flow, bool keeps_port) {
    static const int ENABLED = 1;
    union socket_address local;
    int fd =
        socket(family_of(&flow->endpoints.remote), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_TCP);
    socklen_t size = to_sockaddr(&flow->endpoints.local, &local);
    if (fd < 0 || !keeps_port) return fd;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED);
    if (bind(fd, &local.any, size) == 0) return fd;
    close(fd);
    return open_socket(flow, false);
}

static void await_connection(struct flow *flow, int epoll_fd) {
    struct epoll_event event = {.events = EPOLLOUT | EPOLLONESHOT, .data.ptr = &flow->connect_handler};
    loop_epoll_fd = epoll_fd;
    flow->connect_handler.handle = handle_connect_event;
    epoll_ctl(epoll_fd, EPOLL_CTL_ADD, flow->socket, &event);
}

void connect_flow(struct flow *flow, int epoll_fd) {
    int error = EADDRNOTAVAIL;
    if (is_misdirected(IPPROTO_TCP, &flow->endpoints.remote)) return finish_connect(flow, ECONNREFUSED);
    for (int keeps_port = 1; keeps_port >= 0 && error == EADDRNOTAVAIL; keeps_port--) {
        if (flow->socket >= 0) close(flow->socket);
        flow->socket = open_socket(flow, keeps_port);
        error = flow->socket < 0 ? errno : connect_to_address(flow->socket, &flow->endpoints.remote);
    }
    if (error != 0 && error != EINPROGRESS) {
        finish_connect(flow, error);
        return;
    }
    /* If the server is a guest too, offer the connection to the server before answering the client. */
    accept_on_port(flow->endpoints.remote.port);
    await_connection(flow, epoll_fd);
}
