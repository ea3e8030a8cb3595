/* Relays a connection without the descriptors that a user attaches. See socket-guard.h. */
#include "lib/socket-guard.h"

#include "lib/shared-descriptor.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CHUNK_BYTES = 65536, MAX_PERMITTED_FDS = 3 };

/* One direction of the connection. */
struct direction {
    int from, to;
    bool has_ended;
    char *bytes;
    size_t start, end; /* the range of `bytes` that is not yet sent */
};

static bool may_pass_descriptors;

bool needs_socket_guard(int socket) {
    int value;
    return getsockopt(socket, SOL_SOCKET, SO_PASSRIGHTS, &value, &(socklen_t){sizeof value}) != 0 &&
           errno == ENOPROTOOPT;
}

static void set_option(int socket, int option, int value) {
    setsockopt(socket, SOL_SOCKET, option, &value, sizeof value);
}

/* Like recv(2). Sets `*has_descriptors` if the bytes came with descriptors, and never clears the flag. */
static ssize_t receive(int socket, char *bytes, size_t size, int flags, bool *has_descriptors) {
    struct msghdr message = {.msg_iov = &(struct iovec){bytes, size}, .msg_iovlen = 1};
    const ssize_t count = recvmsg(socket, &message, flags | MSG_DONTWAIT);
    if (count >= 0 && (message.msg_flags & MSG_CTRUNC) != 0) *has_descriptors = true;
    return count;
}

/*
 * Reads a chunk, or fails with EPERM if the read would discard a descriptor. Peeking is safe, because the
 * queue keeps its references. The socket needs SO_OOBINLINE, or the read discards unseen out-of-band data.
 */
static ssize_t receive_plain(int socket, char *bytes) {
    bool has_descriptors = false;
    const ssize_t count = receive(socket, bytes, CHUNK_BYTES, MSG_PEEK, &has_descriptors);
    if (count <= 0) return count;
    if (!has_descriptors) return receive(socket, bytes, (size_t)count, 0, &has_descriptors);
    errno = EPERM;
    return -1;
}

bool drain_socket(int socket) {
    static char bytes[CHUNK_BYTES];
    ssize_t count;
    set_option(socket, SO_OOBINLINE, 1);
    shutdown(socket, SHUT_RDWR);
    do count = receive_plain(socket, bytes);
    while (count > 0 || (count < 0 && errno == ECONNRESET));
    return count == 0;
}

/* Forwards one byte with its descriptors. */
static bool forward_descriptors(const struct direction *input) {
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(MAX_PERMITTED_FDS * sizeof(int))];
    struct msghdr message = {.msg_iov = &(struct iovec){input->bytes, 1},
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    if (recvmsg(input->from, &message, MSG_DONTWAIT) != 1) return false;
    const bool is_sent = sendmsg(input->to, &message, MSG_DONTWAIT | MSG_NOSIGNAL) == 1;
    const struct cmsghdr *head = CMSG_FIRSTHDR(&message);
    for (size_t i = 0; head != NULL && CMSG_LEN((i + 1) * sizeof(int)) <= head->cmsg_len; i++)
        close(((const int *)CMSG_DATA(head))[i]);
    return is_sent;
}

static ssize_t receive_from_peer(const struct direction *input) {
    const ssize_t count = receive_plain(input->from, input->bytes);
    if (count >= 0 || errno != EPERM || !may_pass_descriptors) return count;
    may_pass_descriptors = false;
    return forward_descriptors(input) ? receive_plain(input->from, input->bytes) : 0;
}

static ssize_t receive_from_agent(const struct direction *output) {
    return receive(output->from, output->bytes, CHUNK_BYTES, 0, &may_pass_descriptors);
}

static void end_direction(struct direction *direction) {
    direction->has_ended = true;
    shutdown(direction->from, SHUT_RD);
    shutdown(direction->to, SHUT_WR);
}

/* Copies at most one chunk without waiting. Returns whether any bytes were sent. */
static bool copy_chunk(struct direction *direction, ssize_t (*receive_chunk)(const struct direction *)) {
    if (direction->has_ended) return false;
    ssize_t count = 1;
    if (direction->start == direction->end) {
        count = receive_chunk(direction);
        direction->start = 0;
        direction->end = count > 0 ? (size_t)count : 0;
    }
    if (count > 0)
        count = send(direction->to, direction->bytes + direction->start, direction->end - direction->start,
                     MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count > 0) direction->start += (size_t)count;
    else if (count == 0 || errno != EAGAIN) end_direction(direction);
    return count > 0;
}

static struct pollfd next_event(const struct direction *direction) {
    if (direction->has_ended) return (struct pollfd){.fd = -1};
    if (direction->start < direction->end) return (struct pollfd){.fd = direction->to, .events = POLLOUT};
    return (struct pollfd){.fd = direction->from, .events = POLLIN};
}

_Noreturn void run_socket_guard(int agent, int peer) {
    static char buffers[2][CHUNK_BYTES];
    struct direction input = {.from = peer, .to = agent, .bytes = buffers[0]},
                     output = {.from = agent, .to = peer, .bytes = buffers[1]};
    set_option(peer, SO_OOBINLINE, 1);
    set_option(peer, SO_SNDBUF, 2 * GUARDED_BUFFER_BYTES);
    for (;;) {
        /* The first two entries report only hangups. */
        struct pollfd events[] = {
            {.fd = agent}, {.fd = output.has_ended ? -1 : peer}, next_event(&input), next_event(&output)};
        if (poll(events, 4, -1) < 0) continue;
        if (events[0].revents != 0) break;
        if (events[2].revents != 0) copy_chunk(&input, receive_from_peer);
        if (events[3].revents != 0) copy_chunk(&output, receive_from_agent);
        if (events[1].revents != 0) end_direction(&output);
    }
    /* The agent's connection limits no longer count this process, so do not wait for the peer to read. */
    set_option(peer, SO_SNDBUF, 8 * GUARDED_BUFFER_BYTES);
    while (copy_chunk(&output, receive_from_agent)) continue;
    shutdown(peer, SHUT_RDWR);
    _exit(0);
}
