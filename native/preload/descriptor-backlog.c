/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Keeps a restoring process from deadlocking on
 * the descriptors that the process sends to itself.
 *
 * The process that recreates a pipe, pty or pidfd sends the object's other open files to their holders
 * through a datagram socket, even if the holder is the same process. A process receives only when it reaches
 * the number of such a descriptor, so sendmsg blocks forever once about 280 messages have filled the send
 * buffer. net.core.wmem_max may forbid a large enough buffer. The wrappers here keep the messages in a
 * backlog instead.
 */
#include "preload/no-libc.h"

#include <fcntl.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>

#define EXPORTED __attribute__((visibility("default")))

enum {
    /* These messages take less than a quarter of the buffer, below which the kernel wakes a blocked sender.
     */
    MAX_SOCKET_MESSAGES = 32,
    MAX_BACKLOG = 8192, /* the preflight's limit on the descriptors of a tree */
    /* CRIU's own descriptors lie above the program's, and end within this distance of the socket. */
    CRIU_DESCRIPTOR_SPAN = 256,
    SEND_TIMEOUT_S = 10,
};

/* CRIU's tag identifies the descriptor, so the order of the messages is irrelevant. */
static struct {
    void *tag;
    int fd;
} backlog[MAX_BACKLOG];
static int backlog_length, backlog_socket;

static bool have_same_bytes(const char *first, const char *second, size_t length) {
    for (size_t i = 0; i < length; i++)
        if (first[i] != second[i]) return false;
    return true;
}

/* Whether the message consists of one pointer and one descriptor. */
static bool has_transport_format(const struct msghdr *message) {
    return message->msg_iovlen == 1 && message->msg_iov->iov_len == sizeof(void *) &&
           message->msg_controllen == CMSG_LEN(sizeof(int));
}

static bool is_addressed_to_self(int fd, const struct msghdr *message) {
    char name[sizeof(struct sockaddr_un)] = {0};
    socklen_t length = sizeof name;
    return message->msg_name != NULL &&
           preload_syscall(SYS_getsockname, fd, (long)name, (long)&length, 0) == 0 &&
           length == message->msg_namelen && length <= sizeof name &&
           have_same_bytes(name, message->msg_name, length);
}

static int *passed_descriptor(const struct msghdr *message) {
    return (void *)CMSG_DATA((struct cmsghdr *)message->msg_control);
}

static bool add_to_backlog(int fd, const struct msghdr *message) {
    if (backlog_length == MAX_BACKLOG) return false;
    long copy =
        preload_syscall(SYS_fcntl, *passed_descriptor(message), F_DUPFD, fd + CRIU_DESCRIPTOR_SPAN, 0);
    if (copy < 0) return false;
    backlog_socket = fd;
    backlog[backlog_length].tag = *(void **)message->msg_iov->iov_base;
    backlog[backlog_length++].fd = (int)copy;
    return true;
}

EXPORTED ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
    static int sent_to_self;
    if (has_transport_format(message) && is_addressed_to_self(fd, message) &&
        ++sent_to_self > MAX_SOCKET_MESSAGES) {
        if (add_to_backlog(fd, message)) return sizeof(void *);
        /* No high descriptor number is free. If the socket fills up too, the restore fails instead of
         * hanging. */
        const struct timeval timeout = {.tv_sec = SEND_TIMEOUT_S};
        preload_syscall5(SYS_setsockopt, fd, SOL_SOCKET, SO_SNDTIMEO, (long)&timeout, sizeof timeout);
    }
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
