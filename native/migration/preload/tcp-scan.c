/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. CRIU lists the node's TCP sockets in every dump.
 * The kernel then walks its whole connection hash table, once for IPv4 and once for IPv6, while the tree is
 * frozen. The table's size depends on the node's memory, and not on the number of connections.
 *
 * If the dump request contains NO_TCP_KEY, this file makes CRIU request the sockets in no state. Should the
 * tree have a listening or connected TCP socket after all, CRIU does not find the socket, and fails.
 */
#include "migration/preload/tcp-scan.h"

#include "base/system/no-libc.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/syscall.h>

/* An `external` key that CRIU ignores. As in agent/platform/criu/criu.ts. */
static const char NO_TCP_KEY[] = "krg[no-tcp-sockets]";

struct diag_message {
    struct nlmsghdr header;
    struct inet_diag_req_v2 request;
};

static bool skips_scan;

void inspect_dump_request(const char *request, size_t size) {
    const size_t length = sizeof NO_TCP_KEY - 1;
    for (size_t start = 0; start + length <= size; start++) {
        size_t matched = 0;
        while (matched < length && request[start + matched] == NO_TCP_KEY[matched]) matched++;
        if (matched == length) skips_scan = true;
    }
}

/* Returns the request in the message if that lists TCP sockets, and otherwise NULL. */
static struct inet_diag_req_v2 *tcp_request_in(const struct msghdr *message) {
    const struct sockaddr_nl *address = message->msg_name;
    if (message->msg_namelen != sizeof *address || address->nl_family != AF_NETLINK ||
        message->msg_iovlen != 1 || message->msg_iov->iov_len < sizeof(struct diag_message))
        return NULL;
    struct diag_message *diag = message->msg_iov->iov_base;
    const bool is_tcp = diag->header.nlmsg_type == SOCK_DIAG_BY_FAMILY &&
                        (diag->request.sdiag_family == AF_INET || diag->request.sdiag_family == AF_INET6) &&
                        diag->request.sdiag_protocol == IPPROTO_TCP;
    return is_tcp ? &diag->request : NULL;
}

__attribute__((visibility("default"))) ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
    struct inet_diag_req_v2 *request = skips_scan ? tcp_request_in(message) : NULL;
    if (request != NULL) request->idiag_states = 0;
    return preload_set_errno(preload_syscall(SYS_sendmsg, fd, (long)message, flags, 0));
}
