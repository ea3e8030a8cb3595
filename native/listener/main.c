/*
 * krg-listener [SOCKET...]: identifies local peers for the agent (krgd), because Node.js cannot query
 * SO_PEERCRED. The program accepts connections on the given world-accessible Unix sockets, and connects to
 * abstract addresses on the agent's request. Each connection is passed to the agent over the Node.js IPC
 * channel, together with the peer's UID, GID, PID and start time.
 *
 * Calling getsockopt through an FFI library (koffi) would cost the agent 1 MB of private memory; this program
 * needs 12 KiB.
 */
#include "lib/errors.h"
#include "lib/node-ipc.h"
#include "lib/proc.h"
#include "lib/root-socket.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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
    if (unlink(path) != 0 && errno != ENOENT) die(EXIT_REFUSED, "cannot replace %s: %m", path);
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || chmod(path, 0666) != 0 ||
        listen(fd, LISTEN_BACKLOG) != 0)
        die(EXIT_REFUSED, "cannot listen on %s: %m", path);
    return fd;
}

static void send_text(int channel, const char *text) {
    ssize_t sent;
    do sent = send(channel, text, strlen(text), MSG_NOSIGNAL);
    while (sent < 0 && errno == EINTR);
    if (sent != (ssize_t)strlen(text)) exit(0); /* the agent has exited */
}

#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77
#endif

/*
 * Returns the start time of the process that connected, in clock ticks, or -1 if that process has exited and
 * its PID may denote another process. Before Linux 6.5 a socket yields no pidfd, so the result describes the
 * process that has the PID now.
 */
static long long peer_start_ticks(int connection, pid_t pid) {
    enum { FIELDS_BEFORE_START_TIME = 19 }; /* counted from the state; see proc(5) */
    char text[1024];
    struct pollfd exit_event = {.fd = -1, .events = POLLIN};
    socklen_t size = sizeof exit_event.fd;
    if (getsockopt(connection, SOL_SOCKET, SO_PEERPIDFD, &exit_event.fd, &size) != 0 && errno != ENOPROTOOPT)
        return -1;
    const char *field = read_stat(pid, text, sizeof text);
    for (int i = 0; field != NULL && i < FIELDS_BEFORE_START_TIME; i++) field = strchr(field + 1, ' ');
    const bool is_running = poll(&exit_event, 1, 0) == 0;
    if (exit_event.fd >= 0) close(exit_event.fd);
    return field != NULL && is_running ? atoll(field) : -1;
}

/* `socket` is the index of the listening socket. */
static void send_connection(int channel, nfds_t socket, int connection, const struct ucred *peer) {
    char json[128];
    snprintf(json, sizeof json, "{\"socket\":%u,\"uid\":%u,\"gid\":%u,\"pid\":%d,\"startTicks\":%lld}",
             (unsigned)socket, peer->uid, peer->gid, peer->pid, peer_start_ticks(connection, peer->pid));
    send_socket_to_agent(channel, json, connection);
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

/*
 * Connects to an abstract socket. `text` is either "ADDRESS", or "PID ADDRESS" to connect in the network
 * namespace of that process, because each network namespace has its own abstract addresses.
 */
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
        exit(EXIT_REFUSED); /* the agent starts a new krg-listener */
    close(own_netns);
    if (target_netns >= 0) close(target_netns);
    return connection;
}

static void handle_connect_request(int channel, const char *text) {
    int connection = connect_in_namespace(text);
    if (connection < 0 || !pass_with_credentials(channel, 0, connection))
        send_text(channel, "{\"socket\":0}\n");
}

/*
 * Reads lines from the agent. A JSON string is an address to connect to; the agent sends the next address
 * only after the previous reply. Any other line is an acknowledgment of a passed connection, whether or not
 * the agent could accept the connection. A line of either kind clears `awaits_ack`.
 */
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

/*
 * Serves the sockets in round-robin order, so that a flood of connections on one socket cannot starve the
 * other sockets.
 */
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
    fcntl(listener.pollfds[0].fd, F_SETFL, 0); /* blocking mode: wait if the channel is full */
    for (int i = 1; i < argc; i++)
        listener.pollfds[i] = (struct pollfd){.fd = listen_public(argv[i]), .events = POLLIN};
    listener.count = (nfds_t)argc;
    if (argc > 1) send_text(listener.pollfds[0].fd, "{\"ready\":true}\n");
    serve(&listener);
}
