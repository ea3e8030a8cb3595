/* Sends and receives fixed-size messages with an attached descriptor (SCM_RIGHTS) between krg's processes. */
#include "base/io/passed-descriptor.h"

#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { IO_TIMEOUT_MS = 1000 };

union control {
    struct cmsghdr head;
    char bytes[CMSG_SPACE(sizeof(int))];
};

/*
 * Returns whether the call that just failed should be retried. After EAGAIN, first waits up to IO_TIMEOUT_MS
 * for the socket to become ready.
 */
static bool wait_to_retry(int socket, short events) {
    int ready;
    if (errno == EINTR) return true;
    if (errno != EAGAIN) return false;
    do ready = poll(&(struct pollfd){.fd = socket, .events = events}, 1, IO_TIMEOUT_MS);
    while (ready < 0 && errno == EINTR);
    if (ready == 0) errno = ETIMEDOUT;
    return ready > 0;
}

int send_with_fd(int socket, const void *message, size_t size, int fd) {
    union control control = {
        .head = {.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    struct iovec part = {(void *)(uintptr_t)message, size};
    struct msghdr msg = {.msg_iov = &part, .msg_iovlen = 1};
    memcpy(CMSG_DATA(&control.head), &fd, sizeof fd);
    if (fd >= 0) {
        msg.msg_control = &control;
        msg.msg_controllen = sizeof control;
    }
    ssize_t count;
    do count = sendmsg(socket, &msg, MSG_DONTWAIT | MSG_NOSIGNAL);
    while (count < 0 && wait_to_retry(socket, POLLOUT));
    return count == (ssize_t)size ? 0 : -1;
}

int receive_with_fd(int socket, void *message, size_t size, int *fd) {
    union control control;
    struct iovec part = {message, size};
    /* The kernel would put a second descriptor into the padding that CMSG_SPACE adds. */
    struct msghdr msg = {
        .msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = CMSG_LEN(sizeof *fd)};
    *fd = -1;
    ssize_t count;
    do count = recvmsg(socket, &msg, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
    while (count < 0 && wait_to_retry(socket, POLLIN));
    const struct cmsghdr *head = count > 0 ? CMSG_FIRSTHDR(&msg) : NULL;
    if (head != NULL && head->cmsg_type == SCM_RIGHTS) memcpy(fd, CMSG_DATA(head), sizeof *fd);
    if (count == (ssize_t)size) return 0;
    if (*fd >= 0) close(*fd);
    *fd = -1;
    if (count >= 0) errno = ECONNRESET;
    return -1;
}
