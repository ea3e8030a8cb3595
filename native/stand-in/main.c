/*
 * krg-stand-in: the parent of migrated process trees (guests) on a remote node. The stand-in has the PID of
 * the trees' parent on the home node, so getppid(2) does not change. One stand-in serves all children of that
 * parent that belong to one user.
 *
 * A process can get this parent only from a sibling, through CLONE_PARENT. The stand-in therefore starts each
 * tree's shim, and reports the state changes of the tree's root to that shim. The stand-in exits with its
 * last tree. See lib/stand-in-protocol.h for the messages, all of which come from root.
 *
 *   krg-stand-in SHIM_PROGRAM SOCKET UID FIRST_SHIM_PID FIRST_ROOT_PID
 *
 * The first shim executes this program with all signals blocked (shim/stand-in.h). UID may signal the
 * stand-in.
 */
#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/passed-descriptor.h"
#include "lib/proc.h"
#include "lib/stand-in-protocol.h"
#include "lib/text-files.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MAX_CLIENTS = 8192, MAX_ANCESTOR_DEPTH = 64, PID_LIMIT = 4194304 };
enum { WATCH_SIGNALS, WATCH_LISTENER, WATCH_CLIENTS };
/* The kernel charges queued signals to the recipient's real user, and all of root's processes share a quota.
 */
static const rlim_t MAX_PENDING_SIGNALS = 1024;

struct client {
    int socket; /* -1: closed */
    pid_t shim; /* 0: the client has not requested a shim yet */
    pid_t root; /* 0: the root has exited */
};

static struct client clients[MAX_CLIENTS];
static int client_count, signal_fd;
static char *shim_program;
static const char *socket_path;
static uid_t signaling_user;
static struct rlimit inherited_signal_limit;

_Noreturn static void finish(void) {
    unlink(socket_path);
    exit(0);
}

static void close_client(struct client *client) {
    close(client->socket);
    *client = (struct client){.socket = -1};
}

/*
 * A guest can cause any number of stops and signals. Those events are dropped while the shim lags far behind,
 * so that the socket always has space for an exit.
 */
static void report(const struct client *client, pid_t pid, int status, bool is_exit) {
    const struct child_event event = {.pid = pid, .status = status};
    if (!is_exit && poll(&(struct pollfd){.fd = client->socket, .events = POLLOUT}, 1, 0) != 1) return;
    send(client->socket, &event, sizeof event, MSG_DONTWAIT | MSG_NOSIGNAL);
    kill(client->shim, SIGCHLD);
}

static pid_t parent_of(pid_t pid) {
    char text[1024];
    const char *fields = read_stat(pid, text, sizeof text);
    return fields == NULL ? 0 : atoi(fields + 1);
}

/* Returns the client whose tree contains `sender`. A sender that has been reaped counts for any tree. */
static const struct client *client_of_sender(pid_t sender) {
    const struct client *any = NULL;
    for (int depth = 0; depth < MAX_ANCESTOR_DEPTH && sender > 1; depth++, sender = parent_of(sender))
        for (int i = 0; i < client_count; i++) {
            if (clients[i].root == sender) return &clients[i];
            if (any == NULL && clients[i].root != 0) any = &clients[i];
        }
    return any;
}

/*
 * Signals from the kernel and from outside the guests' PID namespace, such as those of a shutdown, are not
 * meant for the parent at home.
 */
static void forward_signals(void) {
    struct signalfd_siginfo infos[64];
    const ssize_t size = read(signal_fd, infos, sizeof infos);
    for (ssize_t i = 0; i < size / (ssize_t)sizeof *infos; i++) {
        const struct client *client =
            infos[i].ssi_code <= 0 ? client_of_sender((pid_t)infos[i].ssi_pid) : NULL;
        if (client != NULL) report(client, PARENT_SIGNALED, (int)infos[i].ssi_signo, false);
    }
}

/* Each shim leads a session, which identifies the shim's CRIU. */
static void report_child(pid_t pid, pid_t session, int status) {
    const bool is_exit = WIFEXITED(status) || WIFSIGNALED(status);
    for (struct client *client = clients; client < clients + client_count; client++) {
        if (client->shim == 0) continue;
        if (pid == client->shim && is_exit) close_client(client);
        else if (pid == client->root || (session == client->shim && is_exit))
            report(client, pid, status, is_exit);
        if (pid == client->root && is_exit) client->root = 0;
    }
}

/* Returns whether a child has changed its state. */
static bool reap_child(void) {
    siginfo_t info = {.si_pid = 0};
    int status;
    waitid(P_ALL, 0, &info, WEXITED | WSTOPPED | WCONTINUED | WNOHANG | WNOWAIT | __WALL);
    if (info.si_pid == 0) return false;
    forward_signals(); /* a signal precedes its sender's exit */
    const pid_t session = getsid(info.si_pid);
    if (waitpid(info.si_pid, &status, WNOHANG | WUNTRACED | WCONTINUED | __WALL) > 0)
        report_child(info.si_pid, session, status);
    return true;
}

_Noreturn static void exec_shim(const struct shim_request *request, int listener, int link) {
    char root[16], generation[16];
    snprintf(root, sizeof root, "%d", request->root);
    snprintf(generation, sizeof generation, "%d", request->generation);
    if (setresuid(0, 0, 0) != 0 || setrlimit(RLIMIT_SIGPENDING, &inherited_signal_limit) != 0 ||
        setenv(STAND_IN_VARIABLE, "1", 1) != 0)
        _exit(EXIT_REFUSED);
    exec_with_link((char *[]){shim_program, root, generation, NULL}, listener, link);
}

/* After a failure, the agent finds the shim's socket closed. */
static void start_shim(struct client *client) {
    struct shim_request request;
    int listener = -1, pair[2];
    const bool is_ready = receive_with_fd(client->socket, &request, sizeof request, &listener) == 0 &&
                          socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) == 0;
    close_client(client);
    if (is_ready) {
        const pid_t shim = fork_with_pid(request.preferred_pid);
        if (shim == 0) exec_shim(&request, listener, pair[1]);
        close(pair[1]);
        if (shim > 0) *client = (struct client){.socket = pair[0], .shim = shim, .root = request.root};
        else close(pair[0]);
    }
    if (listener >= 0) close(listener);
}

/* The user can stop this process at any instruction, so only a pidfd names the recipient. */
static void send_signal(const struct stand_in_request *request) {
    const struct user_signal *signal = &request->signal;
    const int pidfd = signal->number == 0 || signal->pid <= 1 ? -1 : pidfd_open(signal->pid);
    if (pidfd < 0) return;
    if (has_start_ticks(signal->pid, request->start_ticks)) send_user_signal(pidfd, signal);
    close(pidfd);
    if (seteuid(0) != 0 || setresuid(0, 0, signaling_user) != 0) finish();
}

static void serve_shim(struct client *client) {
    struct stand_in_request request;
    int done;
    if (receive_with_fd(client->socket, &request, sizeof request, &done) != 0) {
        close_client(client);
        return;
    }
    if (request.operation == STAND_IN_EXIT) finish();
    send_signal(&request);
    if (done < 0) return;
    if (write(done, "y", 1) != 1) close_client(client); /* the shim has exited */
    close(done);
}

static void accept_client(void) {
    const int socket = accept4(INHERITED_LISTENER_FD, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (socket < 0) return;
    if (client_count < MAX_CLIENTS && send(socket, "y", 1, MSG_NOSIGNAL) == 1)
        clients[client_count++] = (struct client){.socket = socket};
    else close(socket);
}

static void remove_closed_clients(void) {
    int kept = 0;
    for (int i = 0; i < client_count; i++)
        if (clients[i].socket >= 0) clients[kept++] = clients[i];
    client_count = kept;
}

static void serve_once(void) {
    static struct pollfd pollfds[WATCH_CLIENTS + MAX_CLIENTS];
    const bool may_have_more = reap_child();
    pollfds[WATCH_SIGNALS] = (struct pollfd){.fd = signal_fd, .events = POLLIN};
    pollfds[WATCH_LISTENER] = (struct pollfd){.fd = INHERITED_LISTENER_FD, .events = POLLIN};
    for (int i = 0; i < client_count; i++)
        pollfds[WATCH_CLIENTS + i] = (struct pollfd){.fd = clients[i].socket, .events = POLLIN};
    if (poll(pollfds, (nfds_t)(WATCH_CLIENTS + client_count), may_have_more ? 0 : -1) < 0) return;
    if (pollfds[WATCH_SIGNALS].revents != 0) forward_signals();
    for (int i = 0; i < client_count; i++) {
        if (pollfds[WATCH_CLIENTS + i].revents == 0) continue;
        if (clients[i].shim == 0) start_shim(&clients[i]);
        else serve_shim(&clients[i]);
    }
    if (pollfds[WATCH_LISTENER].revents != 0) accept_client();
    remove_closed_clients();
}

static bool limit_pending_signals(void) {
    if (getrlimit(RLIMIT_SIGPENDING, &inherited_signal_limit) != 0) return false;
    struct rlimit limit = inherited_signal_limit;
    if (limit.rlim_cur > MAX_PENDING_SIGNALS) limit.rlim_cur = MAX_PENDING_SIGNALS;
    return setrlimit(RLIMIT_SIGPENDING, &limit) == 0;
}

int main(int argc, char **argv) {
    static const uint64_t ALL_SIGNALS = ~0ULL; /* including those that the C library reserves */
    long uid, shim, root;
    program_name = "krg-stand-in";
    if (argc != 6 || !parse_number(argv[3], 0, UINT32_MAX - 1, &uid) ||
        !parse_number(argv[4], 2, PID_LIMIT, &shim) || !parse_number(argv[5], 2, PID_LIMIT, &root))
        die(EXIT_USAGE, "usage: krg-stand-in SHIM_PROGRAM SOCKET UID FIRST_SHIM_PID FIRST_ROOT_PID");
    shim_program = argv[1];
    socket_path = argv[2];
    signaling_user = (uid_t)uid;
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &ALL_SIGNALS, NULL, sizeof ALL_SIGNALS);
    signal_fd = (int)syscall(SYS_signalfd4, -1, &ALL_SIGNALS, sizeof ALL_SIGNALS, SFD_CLOEXEC | SFD_NONBLOCK);
    /* The saved user ID lets the user send signals, but not trace the process or change its limits. */
    if (signal_fd < 0 || !limit_pending_signals() || setresuid(0, 0, signaling_user) != 0) finish();
    clients[client_count++] =
        (struct client){.socket = INHERITED_LINK_FD, .shim = (pid_t)shim, .root = (pid_t)root};
    while (client_count > 0) serve_once();
    finish();
}
