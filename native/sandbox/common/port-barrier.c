/* Waits until krg-netproxy has applied a sandbox's port changes on the home node. See port-barrier.h. */
#include "sandbox/common/port-barrier.h"

#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/sandbox.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/stat.h>
#include <unistd.h>

/* After a timeout, no caller waits again until the reply arrives or this time has passed. */
static const int RETRY_AFTER_MS = 30000;

bool open_port_barrier(struct port_barrier *barrier) {
    static const struct timeval SEND_TIMEOUT = {.tv_sec = PORT_BARRIER_TIMEOUT_MS / 1000};
    static const sa_family_t AUTOBIND = AF_UNIX;
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    *barrier = (struct port_barrier){.socket = fd, .counters = open_socket_counters(), .idle_udp_count = -1};
    barrier->is_open = fd >= 0 && bind(fd, (const void *)&AUTOBIND, sizeof AUTOBIND) == 0 &&
                       setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &SEND_TIMEOUT, sizeof SEND_TIMEOUT) == 0;
    return barrier->is_open;
}

bool open_sandbox_port_barrier(struct port_barrier *barrier, const char *holder) {
    struct stat own_stat, sandbox_stat;
    int sandbox = open_holder_file(holder, "ns/net", O_RDONLY);
    if (sandbox < 0) return true; /* the sandbox has ended, so no guest will start */
    int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    bool ok = fstat(own, &own_stat) == 0 && fstat(sandbox, &sandbox_stat) == 0;
    if (ok && own_stat.st_ino != sandbox_stat.st_ino) {
        ok = setns(sandbox, CLONE_NEWNET) == 0 && open_port_barrier(barrier);
        ok = setns(own, CLONE_NEWNET) == 0 && ok;
    }
    if (!ok) fail("cannot enter the sandbox's network: %m");
    close(own);
    close(sandbox);
    return ok;
}

size_t list_port_barrier_descriptors(const struct port_barrier *barrier, int *fds) {
    fds[0] = barrier->is_open ? barrier->socket : -1;
    fds[1] = barrier->is_open ? barrier->counters.fds[0] : -1;
    fds[2] = barrier->is_open ? barrier->counters.fds[1] : -1;
    return PORT_BARRIER_DESCRIPTORS;
}

/* Guests can write to the socket too, so the number of messages is limited. */
static void receive_messages(struct port_barrier *barrier) {
    struct port_barrier_message message;
    for (int left = 16; left > 0; left--) {
        if (recv(barrier->socket, &message, sizeof message, MSG_DONTWAIT) != (ssize_t)sizeof message) return;
        bool is_reply = barrier->is_pending && message.sequence == barrier->sequence;
        barrier->idle_udp_count = is_reply ? message.idle_udp_count : -1;
        if (is_reply) barrier->is_pending = false;
    }
}

static bool is_sandbox_idle(struct port_barrier *barrier) {
    struct socket_counts counts;
    if (barrier->idle_udp_count < 0 || now_ms() - barrier->requested_ms >= PORT_LEASE_MS ||
        !count_sockets(&barrier->counters, &counts))
        return false;
    receive_messages(
        barrier); /* after counting, to see the revocation for a port that has just been closed */
    return counts.tcp == 0 && counts.udp == barrier->idle_udp_count;
}

static bool send_request(struct port_barrier *barrier, bool is_refresh) {
    struct sockaddr_un address = PORT_BARRIER_ADDRESS;
    barrier->requested_ms = now_ms();
    barrier->sequence = (uint32_t)now_us() | 1; /* differs from the requests of a killed predecessor */
    barrier->idle_udp_count = -1;
    struct port_barrier_message request = {.sequence = barrier->sequence, .is_refresh = is_refresh};
    struct iovec part = {&request, sizeof request};
    const struct msghdr message = {
        .msg_name = &address, .msg_namelen = PORT_BARRIER_ADDRESS_BYTES, .msg_iov = &part, .msg_iovlen = 1};
    /* The send fails immediately if krg-netproxy is not running. */
    return sendmsg(barrier->socket, &message, MSG_NOSIGNAL) >= 0 ||
           now_ms() - barrier->requested_ms >= PORT_BARRIER_TIMEOUT_MS / 2;
}

void await_port_barrier(struct port_barrier *barrier) {
    if (!barrier->is_open || is_sandbox_idle(barrier)) return;
    if (barrier->is_pending) receive_messages(barrier);
    if (barrier->is_pending && now_ms() - barrier->requested_ms < RETRY_AFTER_MS) return;
    barrier->is_pending = send_request(barrier, false);
    await_port_reply(barrier);
}

void start_port_refresh(struct port_barrier *barrier) {
    barrier->is_pending = barrier->is_open && send_request(barrier, true);
}

void await_port_reply(struct port_barrier *barrier) {
    while (barrier->is_pending) {
        struct pollfd ready = {.fd = barrier->socket, .events = POLLIN};
        long long left_ms = barrier->requested_ms + PORT_BARRIER_TIMEOUT_MS - now_ms();
        if (left_ms <= 0) return;
        if (poll(&ready, 1, (int)left_ms) == 1) receive_messages(barrier);
    }
}
