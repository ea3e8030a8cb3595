/* Lists the sockets of the current network namespace through the sock_diag(7) netlink interface. */
#include "base/io/sock-diag.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/sock_diag.h>
#include <linux/unix_diag.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

int open_sock_diag(void) {
    return socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
}

static bool send_request(int diag_fd, uint16_t type, uint16_t flags, const void *request, size_t size) {
    struct nlmsghdr header = {
        .nlmsg_len = (uint32_t)NLMSG_LENGTH(size), .nlmsg_type = type, .nlmsg_flags = NLM_F_REQUEST | flags};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)(uintptr_t)request, size}};
    return writev(diag_fd, parts, 2) >= 0;
}

/*
 * Like recv(2), but fails with EPROTO unless the kernel sent the message. Root also queries network
 * namespaces that a user owns, and such a user can send to root's socket.
 */
static ssize_t receive_netlink(int fd, void *buffer, size_t size) {
    struct sockaddr_nl sender = {0};
    socklen_t sender_size = sizeof sender;
    const ssize_t count = recvfrom(fd, buffer, size, 0, (struct sockaddr *)&sender, &sender_size);
    if (count < 0 || sender.nl_pid == 0) return count;
    errno = EPROTO;
    return -1;
}

bool dump_sockets(int diag_fd, const void *request, size_t size, sock_diag_handler *handle, void *context) {
    return dump_netlink(diag_fd, SOCK_DIAG_BY_FAMILY, request, size, handle, context);
}

bool dump_netlink(int diag_fd, uint16_t type, const void *request, size_t size, sock_diag_handler *handle,
                  void *context) {
    static _Alignas(8) char response[1 << 15];
    if (!send_request(diag_fd, type, NLM_F_DUMP, request, size)) return false;
    for (;;) {
        ssize_t remaining = receive_netlink(diag_fd, response, sizeof response);
        if (remaining <= 0) return false;
        /* An unaligned last message makes `remaining` negative. */
        for (const struct nlmsghdr *at = (const void *)response;
             remaining > 0 && NLMSG_OK(at, (size_t)remaining); at = NLMSG_NEXT(at, remaining)) {
            if (at->nlmsg_type == NLMSG_DONE) return true;
            if (at->nlmsg_type == NLMSG_ERROR) {
                errno = -((const struct nlmsgerr *)NLMSG_DATA(at))->error;
                return false;
            }
            handle(context, at);
        }
    }
}

bool look_up_socket(int diag_fd, const void *request, size_t size, void *found, size_t found_size) {
    _Alignas(8) char response[512];
    const struct nlmsghdr *header = (const void *)response;
    if (!send_request(diag_fd, SOCK_DIAG_BY_FAMILY, 0, request, size) ||
        receive_netlink(diag_fd, response, sizeof response) < (ssize_t)NLMSG_LENGTH(found_size) ||
        header->nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return false;
    memcpy(found, NLMSG_DATA(header), found_size);
    return true;
}

bool query_socket(int diag_fd, const void *request, size_t size, sock_diag_handler *handle, void *context) {
    _Alignas(8) char response[4096];
    const struct nlmsghdr *header = (const void *)response;
    if (!send_request(diag_fd, SOCK_DIAG_BY_FAMILY, 0, request, size)) return false;
    ssize_t count = receive_netlink(diag_fd, response, sizeof response);
    if (count < 0 || !NLMSG_OK(header, (size_t)count) || header->nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return false;
    handle(context, header);
    return true;
}

void destroy_socket(int diag_fd, const void *request, size_t size) {
    char acknowledgment[512];
    if (send_request(diag_fd, SOCK_DESTROY, NLM_F_ACK, request, size))
        receive_netlink(diag_fd, acknowledgment, sizeof acknowledgment);
}

const void *find_attribute(const struct nlmsghdr *response, size_t size, uint16_t type, size_t *length) {
    const char *at = (const char *)NLMSG_DATA(response) + NLMSG_ALIGN(size);
    const char *end = (const char *)response + response->nlmsg_len;
    while (at + sizeof(struct nlattr) <= end) {
        const struct nlattr *attribute = (const void *)at;
        if (attribute->nla_len < sizeof *attribute || at + attribute->nla_len > end) return NULL;
        *length = attribute->nla_len - sizeof *attribute;
        if (attribute->nla_type == type) return attribute + 1;
        at += NLA_ALIGN(attribute->nla_len);
    }
    return NULL;
}

static void store_peer(void *peer, const struct nlmsghdr *response) {
    size_t length;
    const void *value = find_attribute(response, sizeof(struct unix_diag_msg), UNIX_DIAG_PEER, &length);
    if (value != NULL && length == sizeof(uint32_t)) memcpy(peer, value, length);
}

uint32_t find_unix_peer(int socket) {
    struct stat status;
    uint32_t peer = 0;
    if (fstat(socket, &status) != 0 || !S_ISSOCK(status.st_mode)) return 0;
    const struct unix_diag_req request = {.sdiag_family = AF_UNIX,
                                          .udiag_ino = (uint32_t)status.st_ino,
                                          .udiag_show = UDIAG_SHOW_PEER,
                                          .udiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
    const int diag_fd = open_sock_diag();
    query_socket(diag_fd, &request, sizeof request, store_peer, &peer);
    close(diag_fd);
    return peer;
}

struct listing {
    unix_socket_handler *handle;
    void *context;
};

static void handle_unix_socket(void *context, const struct nlmsghdr *response) {
    const struct listing *listing = context;
    const struct unix_diag_msg *message = NLMSG_DATA(response);
    struct unix_socket found = {.inode = message->udiag_ino,
                                .type = message->udiag_type,
                                .is_listening = message->udiag_state == TCP_LISTEN,
                                .is_connected = message->udiag_state == TCP_ESTABLISHED};
    size_t length;
    const uint32_t *peer = find_attribute(response, sizeof *message, UNIX_DIAG_PEER, &length);
    if (peer != NULL && length >= sizeof *peer) found.peer = *peer;
    const struct unix_diag_rqlen *queue = find_attribute(response, sizeof *message, UNIX_DIAG_RQLEN, &length);
    if (found.is_listening && queue != NULL && length >= sizeof *queue)
        found.pending_connections = queue->udiag_rqueue;
    const struct unix_diag_vfs *file = find_attribute(response, sizeof *message, UNIX_DIAG_VFS, &length);
    if (file != NULL && length >= sizeof *file) found.file_inode = file->udiag_vfs_ino;
    found.name = find_attribute(response, sizeof *message, UNIX_DIAG_NAME, &found.name_size);
    if (found.name == NULL) found.name_size = 0;
    listing->handle(listing->context, &found);
}

bool list_unix_sockets(unix_socket_handler *handle, void *context) {
    const struct unix_diag_req request = {.sdiag_family = AF_UNIX,
                                          .udiag_states = ~0U,
                                          .udiag_show = UDIAG_SHOW_NAME | UDIAG_SHOW_VFS | UDIAG_SHOW_PEER |
                                                        UDIAG_SHOW_RQLEN};
    struct listing listing = {handle, context};
    int diag_fd = open_sock_diag();
    bool ok = diag_fd >= 0 && dump_sockets(diag_fd, &request, sizeof request, handle_unix_socket, &listing);
    int error = errno;
    if (diag_fd >= 0) close(diag_fd);
    errno = error;
    return ok;
}
