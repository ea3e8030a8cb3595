/*
 * krg-stand-in: the parent of migrated process trees (guests) on a remote node. The stand-in has the PID of
 * the trees' parent on the home node, so getppid(2) does not change. One stand-in serves all children of that
 * parent that belong to one user.
 *
 * A process can get this parent only from a sibling, through CLONE_PARENT. The stand-in therefore starts each
 * tree's shim, and reports the state changes of the tree's root to that shim. See
 * guests/common/stand-in-protocol.h for the messages, all of which come from root.
 *
 * The same program stands in for the leader of the trees' session or process group, so that getsid(2) and
 * getpgrp(2) do not change either. One PID can have several of these roles, so every stand-in leads a group
 * and can become a parent. The stand-in exits when it has no tree and its group and session are empty.
 *
 *   krg-stand-in SHIM_PROGRAM SOCKET_PREFIX UID FIRST_SHIM_PID FIRST_ROOT_PID
 *
 * The first shim executes this program with all signals blocked (guests/shim/stand-in.h). UID may signal the
 * stand-in. The last two arguments are 0 if that shim is not a child that needs reports.
 */
#include "base/files/text-files.h"
#include "base/io/passed-descriptor.h"
#include "base/process/daemon.h"
#include "base/process/proc.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/common/stand-in-protocol.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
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
/* No event announces that a group or session has become empty, so a stand-in without trees polls. */
static const int MAX_MEMBER_POLL_INTERVAL_MS = 250;

struct client {
    int socket;          /* -1: closed */
    pid_t shim;          /* 0: the client has not requested a shim yet */
    pid_t root;          /* 0: the root has exited */
    pid_t criu;          /* 0: not announced, or exited */
    bool is_for_signals; /* the client is the shim of a tree that has another parent */
};

static struct client clients[MAX_CLIENTS];
static int client_count, signal_fd;
static char *shim_program, *socket_prefix;
/* The PID that this process stands in for, and the ID of its group. After retire(), not the process's PID. */
static pid_t home_pid;
/* The last exit of a child that no client had announced. */
static struct child_event unclaimed_exit;
static uid_t signaling_user;
static struct rlimit inherited_signal_limit;

_Noreturn static void finish(void) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, STAND_IN_SOCKET_FORMAT, socket_prefix, home_pid);
    unlink(path);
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
static void report(const struct client *client, struct child_event event, bool is_exit) {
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
        if (client != NULL)
            report(client, (struct child_event){.pid = PARENT_SIGNALED, .status = (int)infos[i].ssi_signo},
                   false);
    }
}

static void report_child(struct child_event event) {
    const pid_t pid = event.pid;
    const bool is_exit = WIFEXITED(event.status) || WIFSIGNALED(event.status);
    bool is_claimed = false;
    for (struct client *client = clients; client < clients + client_count; client++) {
        if (client->shim == 0) continue;
        is_claimed = is_claimed || pid == client->shim || pid == client->root || pid == client->criu;
        if (pid == client->shim && is_exit) close_client(client);
        else if (pid == client->root || (pid == client->criu && is_exit)) report(client, event, is_exit);
        if (pid == client->root && is_exit) client->root = 0;
        if (pid == client->criu && is_exit) client->criu = 0;
    }
    if (is_exit && !is_claimed) unclaimed_exit = event;
}

/* CRIU can exit before its shim's announcement is read. An unknown status must not look like a success. */
static void watch_criu(struct client *client, pid_t criu) {
    siginfo_t info;
    if (waitid(P_PID, (id_t)criu, &info, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0) client->criu = criu;
    else if (unclaimed_exit.pid == criu) report(client, unclaimed_exit, true);
    else report(client, (struct child_event){.pid = criu, .status = SIGKILL}, true);
}

static bool is_member(pid_t pid) {
    return pid > 0 && pid != getpid() && (getsid(pid) == home_pid || getpgid(pid) == home_pid);
}

/*
 * Returns whether the stand-in's group or session has another process. The kernel then keeps the PID
 * reserved, so that no later shim could create this stand-in again.
 */
static bool has_members(void) {
    static pid_t member;
    if (is_member(member)) return true;
    member = 0;
    DIR *processes = opendir("/proc");
    if (processes == NULL) return false;
    for (const struct dirent *entry; member == 0 && (entry = readdir(processes)) != NULL;)
        if (is_member(atoi(entry->d_name))) member = atoi(entry->d_name);
    closedir(processes);
    return member != 0;
}

/*
 * Exits like the parent on the home node, which orphans the trees. A child with another PID takes over the
 * socket, because a session can be entered only through one of its members.
 */
static void retire(void) {
    if (!has_members()) finish();
    /*
     * A shim reads its link when this process's exit sends SIGCHLD. If the successor still held the link at
     * that moment, the shim would wait forever for a report of its guest's exit.
     */
    for (struct client *client = clients; client < clients + client_count; client++)
        if (client->shim != 0 || client->is_for_signals) close_client(client);
    const pid_t successor = fork();
    if (successor < 0) finish();
    if (successor > 0) _exit(0);
}

/* The saved user ID lets the user send signals, but not trace the process or change its limits. */
static void accept_signals_from(uid_t user) {
    signaling_user = user;
    if (setresuid(0, 0, user) != 0) finish();
}

/* Returns whether a child has changed its state. */
static bool reap_child(void) {
    siginfo_t info = {.si_pid = 0};
    struct rusage usage;
    int status;
    waitid(P_ALL, 0, &info, WEXITED | WSTOPPED | WCONTINUED | WNOHANG | WNOWAIT | __WALL);
    if (info.si_pid == 0) return false;
    forward_signals(); /* a signal precedes its sender's exit */
    if (wait4(info.si_pid, &status, WNOHANG | WUNTRACED | WCONTINUED | __WALL, &usage) > 0)
        report_child((struct child_event){info.si_pid, status, (uint32_t)usage.ru_maxrss});
    return true;
}

_Noreturn static void exec_shim(const struct shim_request *request, int listener, int link) {
    char root[16], generation[16], shim[16], parent[16], uid[16];
    snprintf(root, sizeof root, "%d", request->root);
    snprintf(generation, sizeof generation, "%d", request->generation);
    snprintf(shim, sizeof shim, "%d", request->preferred_pid);
    snprintf(parent, sizeof parent, "%d", request->parent);
    snprintf(uid, sizeof uid, "%u", request->uid);
    if (setresuid(0, 0, 0) != 0 || setrlimit(RLIMIT_SIGPENDING, &inherited_signal_limit) != 0 ||
        setenv(STAND_IN_VARIABLE, "1", 1) != 0)
        _exit(EXIT_REFUSED);
    exec_with_link((char *[]){shim_program, root, generation, shim, parent, uid, socket_prefix, NULL},
                   listener, link);
}

/* After a failure, the agent finds the shim's socket closed. */
static void start_shim(struct client *client) {
    struct shim_request request;
    int listener = -1, pair[2];
    const bool is_received = receive_with_fd(client->socket, &request, sizeof request, &listener) == 0;
    client->is_for_signals = is_received && request.root == 0 && listener < 0;
    if (client->is_for_signals) return;
    close_client(client);
    if (is_received && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) == 0) {
        const bool is_parent = request.parent == home_pid;
        if (is_parent && request.uid != 0) accept_signals_from(request.uid);
        const pid_t shim = fork_with_pid(is_parent ? request.preferred_pid : 0);
        if (shim == 0) exec_shim(&request, listener, pair[1]);
        close(pair[1]);
        if (shim < 0) close(pair[0]);
        else if (is_parent) *client = (struct client){.socket = pair[0], .shim = shim, .root = request.root};
        else client->socket = pair[0]; /* stays open until the shim has a lasting process in the session */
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
    if (request.operation == STAND_IN_EXIT) retire();
    else if (request.operation == STAND_IN_WATCH_CRIU) watch_criu(client, request.criu);
    else send_signal(&request);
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

static void serve_once(int timeout_ms) {
    static struct pollfd pollfds[WATCH_CLIENTS + MAX_CLIENTS];
    const bool may_have_more = reap_child();
    pollfds[WATCH_SIGNALS] = (struct pollfd){.fd = signal_fd, .events = POLLIN};
    pollfds[WATCH_LISTENER] = (struct pollfd){.fd = INHERITED_LISTENER_FD, .events = POLLIN};
    for (int i = 0; i < client_count; i++)
        pollfds[WATCH_CLIENTS + i] = (struct pollfd){.fd = clients[i].socket, .events = POLLIN};
    if (poll(pollfds, (nfds_t)(WATCH_CLIENTS + client_count), may_have_more ? 0 : timeout_ms) < 0) return;
    if (pollfds[WATCH_SIGNALS].revents != 0) forward_signals();
    for (int i = 0; i < client_count; i++) {
        if (pollfds[WATCH_CLIENTS + i].revents == 0 || clients[i].socket < 0) continue;
        if (clients[i].shim == 0 && !clients[i].is_for_signals) start_shim(&clients[i]);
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
        !parse_number(argv[4], 0, PID_LIMIT, &shim) || !parse_number(argv[5], 0, PID_LIMIT, &root))
        die(EXIT_USAGE, "usage: krg-stand-in SHIM_PROGRAM SOCKET_PREFIX UID FIRST_SHIM_PID FIRST_ROOT_PID");
    shim_program = argv[1];
    socket_prefix = argv[2];
    home_pid = getpgrp();
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &ALL_SIGNALS, NULL, sizeof ALL_SIGNALS);
    signal_fd = (int)syscall(SYS_signalfd4, -1, &ALL_SIGNALS, sizeof ALL_SIGNALS, SFD_CLOEXEC | SFD_NONBLOCK);
    if (signal_fd < 0 || !limit_pending_signals()) finish();
    accept_signals_from((uid_t)uid);
    clients[client_count++] =
        (struct client){.socket = INHERITED_LINK_FD, .shim = (pid_t)shim, .root = (pid_t)root};
    for (int interval_ms = 1; client_count > 0 || has_members();) {
        if (client_count > 0) interval_ms = 1;
        else if (interval_ms < MAX_MEMBER_POLL_INTERVAL_MS) interval_ms += 1 + interval_ms / 4;
        serve_once(client_count > 0 ? -1 : interval_ms);
    }
    finish();
}
