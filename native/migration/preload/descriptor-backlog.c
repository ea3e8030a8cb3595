/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Keeps the restoring processes from deadlocking
 * on the descriptors that they send to each other or to themselves.
 *
 * The process that recreates a pipe, pty or pidfd sends the object's other open files to their holders
 * through a datagram socket, even if the holder is the same process. By default, sendmsg blocks when the
 * receiver has 10 unread messages, or when about 280 messages have filled the send buffer. A blocked process
 * receives nothing. The wrappers here therefore let a waiting sender receive its own messages into a backlog.
 */
#include "base/system/no-libc.h"
#include "migration/preload/private-sockets.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#define EXPORTED __attribute__((visibility("default")))

enum {
    MAX_BACKLOG = 8192, /* the preflight's limit on the descriptors of a tree */
    /* CRIU's own descriptors lie above the program's, and end within this distance of the socket. */
    CRIU_DESCRIPTOR_SPAN = 256,
    RETRY_INTERVAL_MS = 1,
    /* If the backlog cannot grow for this long, the restore fails instead of hanging. */
    FULL_BACKLOG_TIMEOUT_MS = 10000,
};

/* CRIU's tag identifies the descriptor, so the order of the messages is irrelevant. */
static struct {
    void *tag;
    int fd;
} backlog[MAX_BACKLOG];
static int backlog_length, backlog_socket;

/* Whether the message consists of one pointer and one descriptor. */
static bool has_transport_format(const struct msghdr *message) {
    return message->msg_iovlen == 1 && message->msg_iov->iov_len == sizeof(void *) &&
           message->msg_controllen == CMSG_LEN(sizeof(int));
}

static int *passed_descriptor(const struct msghdr *message) {
    return (void *)CMSG_DATA((struct cmsghdr *)message->msg_control);
}

/*
 * Moves one message from the socket to the backlog. Returns 0, -EAGAIN if the socket is empty, -EMFILE if the
 * backlog cannot grow, or another negative errno.
 */
static long receive_into_backlog(int fd) {
    if (backlog_length == MAX_BACKLOG) return -EMFILE;
    /* Reserves a high descriptor number first, because a received message cannot be requeued. */
    const long slot = preload_syscall(SYS_fcntl, fd, F_DUPFD, fd + CRIU_DESCRIPTOR_SPAN, 0);
    if (slot < 0) return -EMFILE;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct iovec tag = {&backlog[backlog_length].tag, sizeof(void *)};
    struct msghdr message = {
        .msg_iov = &tag, .msg_iovlen = 1, .msg_control = control, .msg_controllen = CMSG_LEN(sizeof(int))};
    const long length = preload_syscall(SYS_recvmsg, fd, (long)&message, MSG_DONTWAIT, 0);
    if (length != sizeof(void *) || !has_transport_format(&message)) {
        preload_syscall(SYS_close, slot, 0, 0, 0);
        return length < 0 ? length : -EPROTO;
    }
    const long result = preload_syscall(SYS_dup2, *passed_descriptor(&message), slot, 0, 0);
    preload_syscall(SYS_close, *passed_descriptor(&message), 0, 0, 0);
    backlog_socket = fd;
    backlog[backlog_length++].fd = (int)slot;
    return result < 0 ? result : 0;
}

/* Each process sends and receives through the same socket. Returns the length or a negative errno. */
static long send_while_receiving(int fd, const struct msghdr *message, int flags) {
    for (int full_ms = 0; full_ms < FULL_BACKLOG_TIMEOUT_MS;) {
        const long sent = send_with_secret(fd, message, flags | MSG_DONTWAIT);
        if (sent != -EAGAIN) return sent;
        const long error = receive_into_backlog(fd);
        if (error == 0) continue;
        if (error == -EMFILE) full_ms += RETRY_INTERVAL_MS;
        else if (error != -EAGAIN) return error;
        preload_syscall(SYS_poll, 0, 0, RETRY_INTERVAL_MS, 0);
    }
    return -EMFILE;
}

EXPORTED ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
    if (message->msg_name != NULL && has_transport_format(message))
        return preload_set_errno(send_while_receiving(fd, message, flags));
    return preload_set_errno(preload_syscall(SYS_sendmsg, fd, (long)message, flags, 0));
}

EXPORTED ssize_t recvmsg(int fd, struct msghdr *message, int flags) {
    if (backlog_length == 0 || fd != backlog_socket || !has_transport_format(message))
        return preload_set_errno(preload_syscall(SYS_recvmsg, fd, (long)message, flags, 0));
    backlog_length--;
    *(struct cmsghdr *)message->msg_control = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    *passed_descriptor(message) = backlog[backlog_length].fd;
    *(void **)message->msg_iov->iov_base = backlog[backlog_length].tag;
    message->msg_flags = 0;
    return sizeof(void *);
}
