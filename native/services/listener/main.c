/*
 * krg-listener [SOCKET...]: identifies local peers for the agent (krgd), because Node.js cannot query
 * SO_PEERCRED. The program accepts connections on the given world-accessible Unix sockets, and connects to
 * abstract addresses on the agent's request. Each connection is passed to the agent over the Node.js IPC
 * channel, together with the peer's UID, GID, PID and identity in /proc.
 *
 * Calling getsockopt through an FFI library (koffi) would cost the agent 1 MB of private memory; this program
 * needs 12 KiB.
 */
#include "base/agent/node-ipc.h"
#include "base/io/root-socket.h"
#include "base/io/shared-descriptor.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "services/listener/netns.h"
#include "services/listener/peer-identity.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/netlink.h>
#include <linux/sockios.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_SOCKETS = 8, LISTEN_BACKLOG = 128 };

/*
 * pollfds[0] is the IPC channel to the agent, and the listening sockets follow. While waiting for an
 * acknowledgment, only the first entry is polled.
 */
struct listener {
    struct pollfd pollfds[1 + MAX_SOCKETS];
    nfds_t count;
    /*
     * The agent has not yet acknowledged the last connection. Node.js accepts only one descriptor at a time.
     */
    bool awaits_ack;
};

static int listen_public(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) die(EXIT_USAGE, "%s: socket path is too long", path);
    strcpy(address.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) die(EXIT_REFUSED, "cannot create a socket: %m");
    disable_fd_passing(fd); /* any user can connect, and discarding a passed descriptor can block */
    if (unlink(path) != 0 && errno != ENOENT) die(EXIT_REFUSED, "cannot replace %s: %m", path);
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || chmod(path, 0666) != 0 ||
        listen(fd, LISTEN_BACKLOG) != 0)
        die(EXIT_REFUSED, "cannot listen on %s: %m", path);
    return fd;
}

/* The `socket` of a connection that this program has opened on the agent's request. */
enum { OUTGOING = MAX_SOCKETS };

/* `socket` is the index of the listening socket, or OUTGOING. */
static void send_connection(int channel, nfds_t socket, int connection, const struct ucred *peer) {
    const struct peer_identity identity =
        socket == OUTGOING ? (struct peer_identity){0} : identify_peer(connection, peer->pid);
    send_ipc_frame(channel, FRAME_IPC_CONNECTION,
                   CONTROL(passed_connection, .socket = (uint32_t)socket, .uid = peer->uid, .gid = peer->gid,
                           .pid = peer->pid, .proc_inode = identity.proc_inode,
                           .socket_inode = identity.socket_inode),
                   connection);
}

/*
 * Passes the connection to the agent and closes the local copy. Returns false, without passing the
 * connection, if the peer's credentials are unavailable.
 */
static bool pass_with_credentials(int channel, nfds_t socket, int connection) {
    struct ucred peer;
    socklen_t size = sizeof peer;
    bool has_credentials =
        getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && size == sizeof peer;
    if (has_credentials) send_connection(channel, socket, connection, &peer);
    close(connection);
    return has_credentials;
}

/* A client that has already disconnected is silently ignored. */
static void accept_connection(struct listener *listener, nfds_t socket) {
    int connection = accept4(listener->pollfds[1 + socket].fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (connection < 0 && errno != EINTR && errno != EAGAIN && errno != ECONNABORTED)
        die(EXIT_REFUSED, "cannot accept a connection: %m");
    if (connection >= 0 && pass_with_credentials(listener->pollfds[0].fd, socket, connection))
        listener->awaits_ack = true;
}

/* Each network namespace has its own abstract addresses. */
static int connect_in_namespace(const AbstractAddress *address) {
    char path[64];
    if (!address->has_outer_pid) return connect_abstract(address->name);
    snprintf(path, sizeof path, "/proc/%d/ns/net", address->outer_pid);
    if (!enter_netns(open(path, O_RDONLY | O_CLOEXEC))) return -1;
    const int connection = connect_abstract(address->name);
    leave_netns();
    return connection;
}

/* The agent sends the next address only after the previous reply. */
static void handle_agent_frame(void *context, const struct frame *frame) {
    const int channel = ((const struct listener *)context)->pollfds[0].fd;
    if (frame->type != FRAME_IPC_CONNECT) return;
    AbstractAddress *address = UNPACK_OR_DIE(abstract_address, frame);
    int connection = connect_in_namespace(address);
    free_control(address);
    if (connection < 0 || !pass_with_credentials(channel, OUTGOING, connection))
        send_ipc_frame(channel, FRAME_IPC_CONNECTION, NULL, -1);
}

/*
 * Serves the sockets in round-robin order, so that a flood of connections on one socket cannot starve the
 * other sockets.
 */
_Noreturn static void serve(struct listener *listener) {
    for (nfds_t next_index = 0;;) {
        nfds_t count = listener->awaits_ack ? 1 : listener->count;
        if (poll(listener->pollfds, count, -1) < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot wait: %m");
        if (listener->pollfds[0].revents != 0 &&
            receive_ipc_frames(listener->pollfds[0].fd, handle_agent_frame, listener))
            listener->awaits_ack = false;
        for (nfds_t i = 1; i < count && !listener->awaits_ack; i++) {
            next_index = next_index % (listener->count - 1) + 1;
            if (listener->pollfds[next_index].revents != 0) accept_connection(listener, next_index - 1);
        }
    }
}

/*
 * Every user can connect to this program. The capabilities serve to open and enter a sandbox's network
 * namespace, and to connect with CONTROL_GID.
 */
static void confine(bool has_pidfds) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        ALLOW(accept4), ALLOW(getsockopt), ALLOW(setsockopt), ALLOW(sendmsg),
        ALLOW_IF(socket, 0, AF_UNIX), ALLOW(connect), ALLOW(setresgid), ALLOW_IF(setns, 1, CLONE_NEWNET),
        ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY),
        ALLOW_IF(prctl, 0, PR_GET_DUMPABLE), ALLOW_IF(prctl, 0, PR_SET_DUMPABLE),
        ALLOW_IF(prctl, 0, PR_GET_PDEATHSIG), ALLOW_IF(prctl, 0, PR_SET_PDEATHSIG),
    };
    static const struct syscall_rule OLD_KERNEL_RULES[] = {
        /* identify_peer() before Linux 6.5. */
        ALLOW_IF(ioctl, 1, SIOCGSKNS), ALLOW_IF_BOTH(socket, 0, AF_NETLINK, 2, NETLINK_SOCK_DIAG), ALLOW(recvfrom),
    };
    /* clang-format on */
    struct syscall_rule rules[(sizeof RULES + sizeof OLD_KERNEL_RULES) / sizeof *RULES];
    memcpy(mempcpy(rules, RULES, sizeof RULES), OLD_KERNEL_RULES, sizeof OLD_KERNEL_RULES);
    if (!keep_capabilities(1 << CAP_SETGID | 1 << CAP_SYS_PTRACE | 1 << CAP_SYS_ADMIN |
                           (has_pidfds ? 0 : 1 << CAP_NET_ADMIN)))
        die(EXIT_REFUSED, "cannot drop capabilities: %m");
    if (!(has_pidfds ? ALLOW_ONLY_SYSCALLS(RULES) : ALLOW_ONLY_SYSCALLS(rules)))
        die(EXIT_REFUSED, "%s", failure());
}

int main(int argc, char **argv) {
    static struct listener listener;
    program_name = "krg-listener";
    const char *channel = getenv("NODE_CHANNEL_FD");
    if (argc > 1 + MAX_SOCKETS || channel == NULL)
        die(EXIT_USAGE, "usage: krg-listener [SOCKET...] (internal to krgd)");
    listener.pollfds[0] = (struct pollfd){.fd = atoi(channel), .events = POLLIN};
    for (int i = 1; i < argc; i++)
        listener.pollfds[i] = (struct pollfd){.fd = listen_public(argv[i]), .events = POLLIN};
    listener.count = (nfds_t)argc;
    confine(has_peer_pidfds(listener.pollfds[0].fd));
    if (argc > 1) send_ipc_frame(listener.pollfds[0].fd, FRAME_IPC_READY, NULL, -1);
    serve(&listener);
}
