/*
 * krg-dispatch DIRECTORY ADDRESS PORT: owns the one TCP port on which a node accepts connections from other
 * nodes. DIRECTORY holds the endpoint sockets (transport/connections/endpoint-socket.h). See
 * docs/design/transport.md.
 *
 * The program consists of two processes, and each of them holds the listening socket:
 *
 * - The parent is a child of the agent (krgd), and exits with the agent. It runs as root, but reads nothing
 *   from the network. It passes the agent's connections on to the agent, and restarts a killed router.
 * - The router (router.c) is unprivileged and outlives the agent, so that guests can reconnect to their files
 *   and network while no agent runs. The next parent takes the listening socket from the router and then
 *   replaces the router. The port is therefore never free for another user to bind, even during an upgrade.
 *
 * krg-dispatch --release DIRECTORY ends a router that has no agent, which frees the port.
 */
#include "base/agent/node-ipc.h"
#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "transport/connections/address.h"
#include "transport/connections/endpoint-socket.h"
#include "transport/connections/preamble.h"
#include "transport/dispatch/router.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* The router's descriptor for the listening socket, where the next parent finds the socket. */
enum { ROUTER_LISTENER_FD = 0 };
enum { LISTEN_BACKLOG = 1024, EXIT_TIMEOUT_MS = 5000 };
/* The delay doubles with each crash of a router that ran for less than RECOVERY_MS. */
enum { MIN_RESTART_DELAY_MS = 10, MAX_RESTART_DELAY_MS = 500, RECOVERY_MS = 10000 };

struct dispatcher {
    int channel, directory, listener, agent_socket;
    int router; /* a pidfd */
    int restart_delay_ms;
    long long started_ms; /* when the router started */
};

/* Returns the PID of the running router, which holds a lock on the directory, or 0. */
static pid_t find_router(int directory) {
    struct flock lock = {.l_type = F_WRLCK};
    return fcntl(directory, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

static void kill_router(int router) {
    syscall(SYS_pidfd_send_signal, router, SIGKILL, NULL, 0);
    poll(&(struct pollfd){.fd = router, .events = POLLIN}, 1, EXIT_TIMEOUT_MS);
    close(router);
}

static bool is_bound_to(int fd, const union node_address *address) {
    union node_address bound;
    socklen_t size = sizeof bound;
    return getsockname(fd, &bound.any, &size) == 0 && size == node_address_size(address) &&
           memcmp(&bound, address, size) == 0;
}

/* Ends the router that an earlier agent left. Returns its listening socket if the address matches, or -1. */
static int take_over_listener(int directory, const union node_address *address) {
    pid_t pid = find_router(directory);
    int router = pid > 0 ? (int)syscall(SYS_pidfd_open, pid, 0) : -1;
    if (router < 0 || find_router(directory) != pid) return -1; /* the PID may have been reused */
    int listener = (int)syscall(SYS_pidfd_getfd, router, ROUTER_LISTENER_FD, 0);
    kill_router(router);
    if (listener < 0 || is_bound_to(listener, address)) return listener;
    close(listener);
    return -1;
}

/* Returns the socket, or -1 with errno. */
static int create_listener(const union node_address *address) {
    static const int ENABLED = 1;
    int fd = socket(address->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    bool is_listening = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &ENABLED, sizeof ENABLED) == 0 &&
                        bind(fd, &address->any, node_address_size(address)) == 0 &&
                        listen(fd, LISTEN_BACKLOG) == 0;
    return is_listening ? fd : -1;
}

/* Keeps only the listening socket and the lock, and can reach no file other than the endpoint sockets. */
static _Noreturn void run_router(const struct dispatcher *dispatcher) {
    static const struct user ROUTER_USER = {.uid = ROUTER_UID, .gid = ROUTER_UID};
    static const struct syscall_rule RULES[] = {
        ALLOW(accept4),
        ALLOW(recvfrom),
        ALLOW_IF_BOTH(setsockopt, 1, SOL_SOCKET, 2, SO_LINGER),
        ALLOW_IF_BOTH(socket, 0, AF_UNIX, 1, SOCK_DGRAM | SOCK_NONBLOCK),
        ALLOW(connect),
        ALLOW(sendmsg)};
    int directory = dispatcher->directory;
    setsid();
    dup2(dispatcher->listener, ROUTER_LISTENER_FD);
    close_all_except(STDERR_FILENO + 1, &directory, 1);
    if (fcntl(directory, F_SETLK, &(struct flock){.l_type = F_RDLCK}) != 0 || fchdir(directory) != 0 ||
        chroot(".") != 0 || !switch_credentials(&ROUTER_USER, 0))
        die(EXIT_REFUSED, "cannot drop root privileges: %m");
    if (!ALLOW_ONLY_SYSCALLS(RULES)) die(EXIT_REFUSED, "%s", failure());
    close(STDERR_FILENO); /* a pipe to the agent */
    route_connections(ROUTER_LISTENER_FD);
}

static void start_router(struct dispatcher *dispatcher) {
    dispatcher->started_ms = now_ms();
    pid_t pid = fork();
    if (pid == 0) run_router(dispatcher);
    dispatcher->router = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    if (dispatcher->router < 0) die(EXIT_REFUSED, "cannot start the router: %m");
}

static void restart_router(struct dispatcher *dispatcher) {
    int status = 0;
    if (wait(&status) > 0 && WIFEXITED(status)) exit(EXIT_REFUSED); /* the router has printed the reason */
    close(dispatcher->router);
    int delay_ms = now_ms() - dispatcher->started_ms > RECOVERY_MS ? 0 : 2 * dispatcher->restart_delay_ms;
    if (delay_ms < MIN_RESTART_DELAY_MS) delay_ms = MIN_RESTART_DELAY_MS;
    dispatcher->restart_delay_ms = delay_ms < MAX_RESTART_DELAY_MS ? delay_ms : MAX_RESTART_DELAY_MS;
    warn("restarting the router, which was killed by signal %d", WTERMSIG(status));
    poll(NULL, 0, dispatcher->restart_delay_ms);
    start_router(dispatcher);
}

static void handle_agent_frame(void *context, const struct frame *frame) {
    if (frame->type != FRAME_IPC_RELEASE) return;
    kill_router(((const struct dispatcher *)context)->router);
    exit(0);
}

static _Noreturn void serve(struct dispatcher *dispatcher) {
    for (bool awaits_ack = false;;) {
        struct pollfd events[] = {{.fd = dispatcher->channel, .events = POLLIN},
                                  {.fd = dispatcher->router, .events = POLLIN},
                                  {.fd = awaits_ack ? -1 : dispatcher->agent_socket, .events = POLLIN}};
        if (poll(events, sizeof events / sizeof *events, -1) < 0) continue;
        if (events[0].revents != 0 && receive_ipc_frames(dispatcher->channel, handle_agent_frame, dispatcher))
            awaits_ack = false;
        if (events[1].revents != 0) restart_router(dispatcher);
        int connection = events[2].revents != 0 ? receive_connection(dispatcher->agent_socket) : -1;
        if (connection < 0) continue;
        send_ipc_frame(dispatcher->channel, FRAME_IPC_CONNECTION, NULL, connection);
        close(connection);
        awaits_ack = true;
    }
}

/*
 * Takes the agent's priority and its exemption from the OOM killer, where the system permits. A node whose
 * dispatcher starves would look dead to the other nodes.
 */
static void raise_priority(void) {
    sched_setscheduler(0, SCHED_RR, &(struct sched_param){.sched_priority = 1});
    write_text("/proc/self/oom_score_adj", "-1000");
}

static int release_port(const char *path) {
    static const union node_address NO_ADDRESS;
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (directory >= 0) take_over_listener(directory, &NO_ADDRESS);
    return 0;
}

int main(int argc, char **argv) {
    union node_address address;
    program_name = "krg-dispatch";
    if (argc == 3 && strcmp(argv[1], "--release") == 0) return release_port(argv[2]);
    const char *channel = getenv("NODE_CHANNEL_FD");
    if (argc != 4 || channel == NULL)
        die(EXIT_USAGE, "usage: krg-dispatch DIRECTORY ADDRESS PORT (internal to krgd)");
    if (!parse_node_address(argv[2], atol(argv[3]), &address)) die(EXIT_USAGE, "%s", failure());
    struct dispatcher dispatcher = {.channel = atoi(channel), .directory = open_endpoint_directory(argv[1])};
    if (dispatcher.directory < 0) die(EXIT_REFUSED, "%s", failure());
    /* Only the router can connect to the sockets, and only root can create sockets. */
    if (fchown(dispatcher.directory, 0, ROUTER_UID) != 0 || fchmod(dispatcher.directory, 0710) != 0)
        die(EXIT_REFUSED, "cannot set the permissions of %s: %m", argv[1]);
    dispatcher.listener = take_over_listener(dispatcher.directory, &address);
    if (dispatcher.listener < 0) dispatcher.listener = create_listener(&address);
    if (dispatcher.listener < 0) die(EXIT_REFUSED, "cannot listen on %s:%s: %m", argv[2], argv[3]);
    dispatcher.agent_socket = open_endpoint_socket(argv[1], AGENT_ENDPOINT);
    if (dispatcher.agent_socket < 0) die(EXIT_REFUSED, "%s", failure());
    raise_priority();
    raise_descriptor_limit(); /* the limit also applies to the descriptors in the endpoints' queues */
    start_router(&dispatcher);
    send_ipc_frame(dispatcher.channel, FRAME_IPC_READY, NULL, -1);
    serve(&dispatcher);
}
