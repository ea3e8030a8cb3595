/* krg-listener [SOCKET...]: listens on sockets that everybody may open, connects to programs that the agent
 * names, and hands each connection to the agent with whom the kernel says is at its other end: SO_PEERCRED,
 * which Node.js cannot ask. A library that calls C from Node.js (koffi) costs the agent 1 MB of memory of its
 * own, this program 12 KiB. */
#include "lib/errors.h"
#include "lib/root-socket.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_SOCKETS = 8, LISTEN_BACKLOG = 128 };

/* The channel first: what comes on it ends a wait for it. */
struct listener {
    struct pollfd pollfds[1 + MAX_SOCKETS];
    nfds_t count;
    /* The agent has not said yet that it has the last one: Node.js takes one descriptor at a time. */
    bool awaits_ack;
};

static int listen_public(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) die(EXIT_USAGE, "%s: socket path is too long", path);
    strcpy(address.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) die(EXIT_REFUSED, "cannot create a socket: %m");
    if (unlink(path) != 0 && errno != ENOENT) die(EXIT_REFUSED, "cannot replace %s: %m", path);
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || chmod(path, 0666) != 0 ||
        listen(fd, LISTEN_BACKLOG) != 0)
        die(EXIT_REFUSED, "cannot listen on %s: %m", path);
    return fd;
}

static void send_message(int channel, struct msghdr *message, size_t size) {
    ssize_t sent;
    do sent = sendmsg(channel, message, MSG_NOSIGNAL);
    while (sent < 0 && errno == EINTR);
    if (sent != (ssize_t)size) exit(0); /* nobody is there any more */
}

static void send_text(int channel, const char *text) {
    struct iovec part = {(void *)(uintptr_t)text, strlen(text)};
    send_message(channel, &(struct msghdr){.msg_iov = &part, .msg_iovlen = 1}, part.iov_len);
}

/* In the words of Node.js's own channel between parent and child (docs/native-protocol.md, krg-listener). */
static void send_connection(int channel, nfds_t socket, int connection, const struct ucred *peer) {
    char text[256];
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof connection)] = {0};
    int length = snprintf(
        text, sizeof text,
        "{\"cmd\":\"NODE_HANDLE\",\"type\":\"net.Socket\",\"msg\":{\"socket\":%u,\"uid\":%u,\"gid\":%u,\"pid\":%d},\"options\":{}}\n",
        (unsigned)socket, peer->uid, peer->gid, peer->pid);
    struct iovec part = {text, (size_t)length};
    struct msghdr message = {
        .msg_iov = &part, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof connection);
    memcpy(CMSG_DATA(header), &connection, sizeof connection);
    send_message(channel, &message, part.iov_len);
}

/* False if nobody knows who is there. The connection is the agent's then. */
static bool pass_with_credentials(int channel, nfds_t socket, int connection) {
    struct ucred peer;
    socklen_t size = sizeof peer;
    bool has_credentials =
        getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && size == sizeof peer;
    if (has_credentials) send_connection(channel, socket, connection, &peer);
    close(connection);
    return has_credentials;
}

/* Whoever has gone again meanwhile is nobody's business. */
static void accept_connection(struct listener *listener, nfds_t socket) {
    int connection = accept4(listener->pollfds[1 + socket].fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (connection < 0 && errno != EINTR && errno != EAGAIN && errno != ECONNABORTED)
        die(EXIT_REFUSED, "cannot accept a connection: %m");
    if (connection >= 0 && pass_with_credentials(listener->pollfds[0].fd, socket, connection))
        listener->awaits_ack = true;
}

/* "PID ADDRESS": where that process is, whose network has addresses of its own; else here. */
static int connect_in_namespace(const char *text) {
    char path[64];
    const char *name = strchr(text, ' ');
    if (name == NULL) return connect_abstract(text);
    snprintf(path, sizeof path, "/proc/%d/ns/net", atoi(text));
    int own_netns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC),
        target_netns = open(path, O_RDONLY | O_CLOEXEC);
    int connection =
        target_netns >= 0 && setns(target_netns, CLONE_NEWNET) == 0 ? connect_abstract(name + 1) : -1;
    if (own_netns < 0 || setns(own_netns, CLONE_NEWNET) != 0)
        exit(EXIT_REFUSED); /* the agent starts another */
    close(own_netns);
    if (target_netns >= 0) close(target_netns);
    return connection;
}

static void handle_connect_request(int channel, const char *text) {
    int connection = connect_in_namespace(text);
    if (connection < 0 || !pass_with_credentials(channel, 0, connection))
        send_text(channel, "{\"socket\":0}\n");
}

/* A text is the address of a program to connect to, the next when the last was answered. All else that the
 * agent says is that it has a connection, or could not take it. */
static void read_agent_messages(struct listener *listener) {
    char buffer[4096], *rest = buffer, *line;
    int channel = listener->pollfds[0].fd;
    ssize_t count = read(channel, buffer, sizeof buffer - 1);
    if (count == 0 || (count < 0 && errno != EINTR && errno != EAGAIN)) exit(0);
    buffer[count < 0 ? 0 : count] = '\0';
    while ((line = strsep(&rest, "\n")) != NULL && rest != NULL) {
        listener->awaits_ack = false;
        if (line[0] == '"') handle_connect_request(channel, strtok(line, "\""));
    }
}

/* In turns: who connects to one socket all the time would keep everybody from those behind it. */
_Noreturn static void serve(struct listener *listener) {
    for (nfds_t next_index = 0;;) {
        nfds_t count = listener->awaits_ack ? 1 : listener->count;
        if (poll(listener->pollfds, count, -1) < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot wait: %m");
        if (listener->pollfds[0].revents != 0) read_agent_messages(listener);
        for (nfds_t i = 1; i < count && !listener->awaits_ack; i++) {
            next_index = next_index % (listener->count - 1) + 1;
            if (listener->pollfds[next_index].revents != 0) accept_connection(listener, next_index - 1);
        }
    }
}

int main(int argc, char **argv) {
    static struct listener listener;
    program_name = "krg-listener";
    const char *channel = getenv("NODE_CHANNEL_FD");
    if (argc > 1 + MAX_SOCKETS || channel == NULL)
        die(EXIT_USAGE, "usage: krg-listener [SOCKET...] (internal to krgd)");
    listener.pollfds[0] = (struct pollfd){.fd = atoi(channel), .events = POLLIN};
    fcntl(listener.pollfds[0].fd, F_SETFL, 0); /* it waits where there is no room */
    for (int i = 1; i < argc; i++)
        listener.pollfds[i] = (struct pollfd){.fd = listen_public(argv[i]), .events = POLLIN};
    listener.count = (nfds_t)argc;
    if (argc > 1) send_text(listener.pollfds[0].fd, "{\"ready\":true}\n");
    serve(&listener);
}
