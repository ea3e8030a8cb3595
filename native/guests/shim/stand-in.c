/* The shim's side of krg-stand-in; see stand-in.h. */
#include "guests/shim/stand-in.h"

#include "base/io/passed-descriptor.h"
#include "base/process/daemon.h"
#include "base/process/exit-status.h"
#include "base/process/proc.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "transport/connections/socket-directory.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>

/* How long to wait for a stand-in that is starting or exiting, and for a reply from a running stand-in. */
static const int TRANSITION_TIMEOUT_MS = 3000, ACCEPT_TIMEOUT_MS = 10000, REPLY_TIMEOUT_MS = 2000;
/*
 * The PID can also be in use without a process, as the ID of a group or session. That state is normal while
 * the stand-in for an exited leader is exiting, and then deserves more attempts.
 */
static const int MAX_ATTEMPTS_WITHOUT_HOLDER = 5, MAX_ATTEMPTS_FOR_EXITED_LEADER = 250;

struct link {
    pid_t pid;         /* the stand-in's PID; 0: none */
    int socket;        /* -1: no stand-in, or the stand-in has exited */
    int pending_reply; /* the pipe of a request that the stand-in has not answered yet; -1: none */
};

static struct {
    struct link parent, session, group;
    bool can_be_dismissed;
    struct {
        pid_t pid; /* 0: not created yet */
        int pidfd;
        bool is_exit_reported;
    } siblings[SIBLING_COUNT];
} stand_in = {.parent = {0, -1, -1}, .session = {0, -1, -1}, .group = {0, -1, -1}};

static void send_request(struct link *link, const struct stand_in_request *request) {
    int reply[2];
    if (pipe2(reply, O_CLOEXEC) != 0) return;
    if (send_with_fd(link->socket, request, sizeof *request, reply[1]) == 0) link->pending_reply = reply[0];
    else close(reply[0]);
    close(reply[1]);
}

enum reply { REPLY_DONE, REPLY_LATE, REPLY_NEVER };

static enum reply await_reply(struct link *link, int timeout_ms) {
    char byte;
    if (link->pending_reply < 0) return REPLY_NEVER;
    if (poll(&(struct pollfd){.fd = link->pending_reply, .events = POLLIN}, 1, timeout_ms) != 1)
        return REPLY_LATE;
    const bool is_done = read(link->pending_reply, &byte, 1) == 1;
    close(link->pending_reply);
    link->pending_reply = -1;
    return is_done ? REPLY_DONE : REPLY_NEVER;
}

static void link_to_stand_in(int link) {
    prctl(PR_SET_PDEATHSIG, SIGCHLD);
    stand_in.parent.pid = getppid();
    stand_in.parent.socket = link;
    stand_in.can_be_dismissed = kernel_keeps_exit_status();
    send_request(&stand_in.parent,
                 &(struct stand_in_request){.operation = STAND_IN_SIGNAL}); /* for await_stand_in() */
}

void await_stand_in(void) {
    await_reply(&stand_in.parent, REPLY_TIMEOUT_MS);
}

pid_t stand_in_pid(void) {
    return stand_in.parent.pid;
}

static void enter_socket_directory(const struct stand_in_spec *spec) {
    char directory[PATH_MAX];
    snprintf(directory, sizeof directory, "%.*s",
             (int)(strrchr(spec->socket_prefix, '/') - spec->socket_prefix), spec->socket_prefix);
    if (chdir(directory) != 0) die(EXIT_REFUSED, "cannot enter %s: %m", directory);
}

/* Returns -1 on failure. A path would not fit into the address, so the caller has entered the directory. */
static int open_socket(const struct stand_in_spec *spec, bool is_listener) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const struct sockaddr *generic = (struct sockaddr *)&address;
    snprintf(address.sun_path, sizeof address.sun_path, STAND_IN_SOCKET_FORMAT,
             strrchr(spec->socket_prefix, '/') + 1, spec->pid);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (is_listener) unlink(address.sun_path); /* may belong to a stand-in that is exiting */
    if (is_listener ? bind(fd, generic, sizeof address) == 0 && listen(fd, SOMAXCONN) == 0
                    : connect(fd, generic, sizeof address) == 0)
        return fd;
    close(fd);
    return -1;
}

/* `request` is NULL unless `shim` is a child whose tree gets the stand-in as its parent. */
_Noreturn static void exec_stand_in(const struct stand_in_spec *spec, const struct shim_request *request,
                                    pid_t shim, int listener, int link) {
    char program[PATH_MAX], numbers[3][16];
    const int directory_length = (int)(strrchr(spec->shim_program, '/') - spec->shim_program);
    snprintf(program, sizeof program, "%.*s/krg-stand-in", directory_length, spec->shim_program);
    snprintf(numbers[0], sizeof numbers[0], "%u", request == NULL ? 0 : request->uid);
    snprintf(numbers[1], sizeof numbers[1], "%d", request == NULL ? 0 : shim);
    snprintf(numbers[2], sizeof numbers[2], "%d", request == NULL ? 0 : request->root);
    exec_with_link((char *[]){program, strdup(spec->shim_program), strdup(spec->socket_prefix), numbers[0],
                              numbers[1], numbers[2], NULL},
                   listener, link);
}

/*
 * Runs in the new process that has the stand-in's PID. Creates the stand-in's group, and also its session
 * unless `is_in_session`. Closes the shim's descriptors except those in `kept`. Returns the stand-in's
 * listening socket.
 */
static int prepare_stand_in(const struct stand_in_spec *spec, bool is_in_session, const int kept[3]) {
    DIR *directory = opendir(".");
    if (directory == NULL) die(EXIT_REFUSED, "cannot open the directory of %s: %m", spec->socket_prefix);
    flock(dirfd(directory), LOCK_EX); /* released by closedir() */
    remove_dead_sockets(directory);
    const int listener = open_socket(spec, true);
    closedir(directory);
    if (listener < 0) die(EXIT_REFUSED, "cannot listen at %s.%d: %m", spec->socket_prefix, spec->pid);
    if (is_in_session) setpgid(0, 0); /* a group leader cannot create a session in detach_daemon() */
    detach_daemon((int[]){listener, kept[0], kept[1], kept[2]}, 4);
    if (spec->has_exited && fork() != 0) _exit(0); /* the process must not appear to be alive */
    return listener;
}

static void open_link(int pair[2]) {
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0)
        die(EXIT_REFUSED, "cannot create a socket: %m");
}

/* Waits for the byte with which a stand-in accepts a connection. Closes the socket at EOF, and returns -1. */
static int await_acceptance(const struct stand_in_spec *spec, int socket) {
    char byte;
    if (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, ACCEPT_TIMEOUT_MS) != 1)
        die(EXIT_REFUSED, "process %d, which stands in for a process of the home node, does not answer",
            spec->pid);
    if (read(socket, &byte, 1) == 1) return socket;
    close(socket);
    return -1;
}

/* Returns whether the trees of another user or home node have a stand-in with this PID. */
static bool has_foreign_socket(const struct stand_in_spec *spec) {
    char pattern[32], own[PATH_MAX];
    glob_t found;
    snprintf(pattern, sizeof pattern, STAND_IN_SOCKET_FORMAT, "*", spec->pid);
    snprintf(own, sizeof own, STAND_IN_SOCKET_FORMAT, strrchr(spec->socket_prefix, '/') + 1, spec->pid);
    if (glob(pattern, 0, NULL, &found) != 0) return false;
    const bool is_foreign = found.gl_pathc == 1 && strcmp(found.gl_pathv[0], own) != 0;
    globfree(&found);
    return is_foreign;
}

/*
 * Like fork(2), for a child with the given PID. The kernel takes the PID some time before /proc shows the
 * child, so a lock on the socket directory keeps other shims from observing that state.
 */
static pid_t clone_with_pid(pid_t pid, uint64_t flags) {
    struct clone_args args = {.flags = flags,
                              .exit_signal = (flags & CLONE_PARENT) != 0 ? 0 : SIGCHLD,
                              .set_tid = (uintptr_t)&pid,
                              .set_tid_size = 1};
    const int lock = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    flock(lock, LOCK_EX);
    const pid_t child = clone3(&args);
    flock(lock, LOCK_UN);
    close(lock);
    return child;
}

struct reached_stand_in {
    pid_t created; /* the result of creating a process with the PID, like that of fork(2); -1: not created */
    int socket;    /* an accepted connection to an existing stand-in, or -1 */
};

/*
 * Creates a process with the stand-in's PID, or connects to the existing stand-in. Does neither if the PID is
 * in use otherwise. Only a parent is worth waiting for the exit of another user's stand-in.
 */
static struct reached_stand_in reach_stand_in(const struct stand_in_spec *spec, bool is_parent,
                                              uint64_t clone_flags) {
    char name[32];
    const long long deadline_ms = now_ms() + TRANSITION_TIMEOUT_MS;
    enter_socket_directory(spec);
    const int max_misses = spec->has_exited ? MAX_ATTEMPTS_FOR_EXITED_LEADER : MAX_ATTEMPTS_WITHOUT_HOLDER;
    for (int misses = 0; misses < max_misses && now_ms() < deadline_ms; poll(NULL, 0, 1)) {
        /* Of several shims that start together, only one gets the PID. */
        const pid_t child = clone_with_pid(spec->pid, clone_flags);
        if (child >= 0) return (struct reached_stand_in){.created = child, .socket = -1};
        const int socket = open_socket(spec, false);
        if (socket >= 0 && await_acceptance(spec, socket) >= 0)
            return (struct reached_stand_in){.created = -1, .socket = socket};
        if (read_proc(spec->pid, "comm", name, sizeof name) <= 0) misses++;
        else if (strcmp(name, "krg-shim\n") == 0) continue;
        else if (strcmp(name, "krg-stand-in\n") != 0 || (!is_parent && has_foreign_socket(spec))) break;
    }
    return (struct reached_stand_in){.created = -1, .socket = -1};
}

/*
 * Continues the shim as a child of the stand-in, while the calling process exits. Returns the child's link to
 * the stand-in, or -1 in the calling process if the PID is in use. An existing stand-in executes the shim
 * again instead, so the function does not return.
 */
static int move_under(const struct stand_in_spec *spec, bool is_in_session,
                      const struct shim_request *request, int listener) {
    int pair[2];
    const bool is_parent = spec->pid == request->parent;
    const struct reached_stand_in reached = reach_stand_in(spec, is_parent, 0);
    if (reached.created > 0 ||
        (reached.socket >= 0 && send_with_fd(reached.socket, request, sizeof *request, listener) == 0))
        _exit(0);
    if (reached.socket >= 0) close(reached.socket);
    if (reached.created < 0) return -1;
    open_link(pair);
    const int own_listener = prepare_stand_in(spec, is_in_session, (int[]){pair[0], pair[1], listener});
    /* The shim does not wait for the stand-in's execve. */
    const pid_t shim = fork_with_pid(is_parent ? request->preferred_pid : 0);
    if (shim < 0) _exit(EXIT_REFUSED);
    if (shim > 0) exec_stand_in(spec, is_parent ? request : NULL, shim, own_listener, pair[0]);
    close(own_listener);
    close(pair[0]);
    return pair[1];
}

/* `session_link` leads to the session's stand-in, and is -1 if the shim is not in the guest's session. */
static void move_under_parent(const struct stand_in_spec *session, int session_link,
                              const struct shim_request *request, int listener) {
    const struct stand_in_spec parent = {session->shim_program, session->socket_prefix, request->parent,
                                         false};
    const int link = parent.pid == 0 ? -1 : move_under(&parent, session_link >= 0, request, listener);
    if (link >= 0) {
        link_to_stand_in(link);
    } else if (session_link < 0) {
        daemonize_with_pid(listener, request->preferred_pid);
    } else {
        if (fork_with_pid(request->preferred_pid) != 0) _exit(0);
        close(session_link);
        if (chdir("/") != 0) _exit(EXIT_REFUSED);
    }
}

void daemonize_under_stand_ins(const struct stand_in_spec *session, const struct shim_request *request,
                               int listener) {
    const bool is_separate = session->pid != 0 && session->pid != request->parent;
    move_under_parent(session, is_separate ? move_under(session, false, request, listener) : -1, request,
                      listener);
}

void continue_under_stand_in(const struct stand_in_spec *session, const struct shim_request *request) {
    unsetenv(STAND_IN_VARIABLE);
    close_at_exec_from(INHERITED_LISTENER_FD);
    /* The shim has inherited the stand-in's group, whose ID is the PID that the stand-in stands in for. */
    if (getpgrp() == request->parent) link_to_stand_in(INHERITED_LINK_FD);
    else move_under_parent(session, INHERITED_LINK_FD, request, INHERITED_LISTENER_FD);
}

/* Keeps the connection, because only the stand-in can send a signal with the leader's PID as the sender. */
static bool link_to_leader(struct link *link, const struct stand_in_spec *leader, int socket) {
    if (chdir("/") != 0) _exit(EXIT_REFUSED);
    if (socket < 0) return false;
    *link = (struct link){.pid = leader->pid, .socket = socket, .pending_reply = -1};
    return send_with_fd(socket, &(struct shim_request){.root = 0}, sizeof(struct shim_request), -1) == 0;
}

void link_to_session_leader(const struct stand_in_spec *leader) {
    if (leader->pid == 0 || leader->pid == stand_in.parent.pid || leader->has_exited) return;
    enter_socket_directory(leader);
    link_to_leader(&stand_in.session, leader, open_socket(leader, false));
}

bool link_to_group_leader(const struct stand_in_spec *leader) {
    if (leader->pid == stand_in.parent.pid || leader->pid == stand_in.session.pid) return true;
    int pair[2];
    open_link(pair);
    /* The stand-in can outlive the shim, and its exit is of no interest to the shim. */
    const struct reached_stand_in reached = reach_stand_in(leader, false, CLONE_PARENT);
    if (reached.created == 0) {
        const int listener = prepare_stand_in(leader, true, (int[]){pair[0], -1, -1});
        send(pair[0], "y", 1, MSG_NOSIGNAL);
        exec_stand_in(leader, NULL, 0, listener, pair[0]);
    }
    close(pair[0]);
    if (reached.created < 0) close(pair[1]);
    return link_to_leader(&stand_in.group, leader,
                          reached.created < 0 ? reached.socket : await_acceptance(leader, pair[1]));
}

void unlink_from_leaders(void) {
    if (stand_in.session.socket >= 0) close(stand_in.session.socket);
    if (stand_in.group.socket >= 0) close(stand_in.group.socket);
    stand_in.session.socket = stand_in.group.socket = -1;
}

pid_t clone_sibling(enum sibling sibling, uint64_t flags, pid_t pid) {
    struct clone_args args = {.flags = flags | CLONE_PIDFD,
                              .pidfd = (uintptr_t)&stand_in.siblings[sibling].pidfd};
    if (stand_in.parent.pid > 0) args.flags |= CLONE_PARENT;
    else args.exit_signal = SIGCHLD;
    if (pid > 0) {
        args.set_tid = (uintptr_t)&pid;
        args.set_tid_size = 1;
    }
    const pid_t child = clone3(&args);
    if (child > 0) stand_in.siblings[sibling].pid = child;
    if (child > 0 && sibling == SIBLING_CRIU && stand_in.parent.socket >= 0) {
        const struct stand_in_request request = {.operation = STAND_IN_WATCH_CRIU, .criu = child};
        send(stand_in.parent.socket, &request, sizeof request, MSG_NOSIGNAL);
    }
    return child;
}

void watch_restored_root(pid_t root, int pidfd, bool is_guest) {
    const bool is_needed = stand_in.parent.pid != 0 && stand_in.siblings[SIBLING_ROOT].pid == 0;
    if (pidfd >= 0 && !(is_needed && is_guest)) close(pidfd);
    if (!is_needed) return;
    stand_in.siblings[SIBLING_ROOT].pidfd = is_guest ? pidfd : -1;
    stand_in.siblings[SIBLING_ROOT].pid = root;
}

void kill_sibling(enum sibling sibling) {
    if (stand_in.siblings[sibling].pid > 0)
        syscall(SYS_pidfd_send_signal, stand_in.siblings[sibling].pidfd, SIGKILL, NULL, 0);
}

static bool has_exited(int sibling) {
    struct pollfd state = {.fd = stand_in.siblings[sibling].pidfd, .events = POLLIN};
    return stand_in.siblings[sibling].pid > 0 && (state.fd < 0 || poll(&state, 1, 0) == 1);
}

bool is_root_alive(void) {
    return stand_in.siblings[SIBLING_ROOT].pid > 0 && !has_exited(SIBLING_ROOT);
}

bool has_sibling_exited(pid_t pid) {
    for (int i = 0; i < SIBLING_COUNT && stand_in.parent.pid > 0; i++)
        if (stand_in.siblings[i].pid == pid && has_exited(i)) return true;
    return false;
}

static void close_link(void) {
    close(stand_in.parent.socket);
    stand_in.parent.socket = -1;
}

/* The last exit closes the link, so that the stand-in's PID is free again before the parent learns of the
 * exit. */
static struct child_event record_event(struct child_event event) {
    bool is_over = stand_in.siblings[SIBLING_ROOT].pid > 0;
    for (int i = 0; i < SIBLING_COUNT; i++) {
        if (stand_in.siblings[i].pid == event.pid && (WIFEXITED(event.status) || WIFSIGNALED(event.status)))
            stand_in.siblings[i].is_exit_reported = true;
        is_over = is_over && (stand_in.siblings[i].pid == 0 || stand_in.siblings[i].is_exit_reported);
    }
    if (is_over && stand_in.parent.socket >= 0) close_link();
    return event;
}

static bool is_orphaned(int sibling) {
    return stand_in.parent.pid > 0 && stand_in.parent.socket < 0 && stand_in.siblings[sibling].pid > 0 &&
           !stand_in.siblings[sibling].is_exit_reported;
}

struct child_event next_sibling_event(void) {
    struct child_event event;
    /* A stand-in that exits with unread requests causes one ECONNRESET, ahead of its remaining events. */
    for (ssize_t size;
         stand_in.parent.socket >= 0 &&
         ((size = recv(stand_in.parent.socket, &event, sizeof event, 0)) >= 0 || errno != EAGAIN);) {
        if (size == sizeof event) return record_event(event);
        if (size >= 0 || errno != ECONNRESET) close_link();
    }
    for (int i = 0; i < SIBLING_COUNT; i++) {
        if (!is_orphaned(i) || !has_exited(i)) continue;
        event = (struct child_event){.pid = stand_in.siblings[i].pid};
        /* An unknown status must not look like a success. */
        if (!read_exit_status(event.pid, stand_in.siblings[i].pidfd, &event.status)) event.status = SIGKILL;
        return record_event(event);
    }
    return (struct child_event){.pid = 0};
}

void poll_orphaned_siblings(struct pollfd *pollfds) {
    for (int i = 0; i < SIBLING_COUNT; i++)
        pollfds[i] =
            (struct pollfd){.fd = is_orphaned(i) ? stand_in.siblings[i].pidfd : -1, .events = POLLIN};
}

bool signal_from_stand_in(pid_t sender, int pidfd, const struct user_signal *signal) {
    struct link *link = sender == stand_in.parent.pid    ? &stand_in.parent
                        : sender == stand_in.session.pid ? &stand_in.session
                                                         : &stand_in.group;
    /* The user can stop the stand-in, which must delay the shim only once. */
    if (link->pid != sender || link->socket < 0 || await_reply(link, 0) == REPLY_LATE) return false;
    const struct stand_in_request request = {
        .operation = STAND_IN_SIGNAL, .signal = *signal, .start_ticks = read_start_ticks(signal->pid)};
    if (!signal_pidfd(pidfd, 0, false)) return false; /* the start time may be that of a later process */
    send_request(link, &request);
    return await_reply(link, REPLY_TIMEOUT_MS) != REPLY_NEVER;
}

void dismiss_stand_in(void) {
    const struct stand_in_request request = {.operation = STAND_IN_EXIT};
    if (stand_in.parent.socket >= 0 && stand_in.can_be_dismissed)
        send(stand_in.parent.socket, &request, sizeof request, MSG_NOSIGNAL);
}
