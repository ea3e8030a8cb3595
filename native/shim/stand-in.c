/* The shim's side of krg-stand-in; see stand-in.h. */
#include "shim/stand-in.h"

#include "lib/clock.h"
#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/exit-status.h"
#include "lib/linux-calls.h"
#include "lib/passed-descriptor.h"
#include "lib/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>

/* How long to wait for a stand-in that is starting or exiting, and for a reply from a running stand-in. */
static const int TRANSITION_TIMEOUT_MS = 3000, ACCEPT_TIMEOUT_MS = 10000, REPLY_TIMEOUT_MS = 2000;
/* The PID can also be in use without a process, as the ID of a group or session. */
static const int MAX_ATTEMPTS_WITHOUT_HOLDER = 5;

static struct {
    pid_t pid;
    int link;          /* -1: no stand-in, or the stand-in has exited */
    int pending_reply; /* the pipe of a request that the stand-in has not answered yet; -1: none */
    bool can_be_dismissed;
    struct {
        pid_t pid; /* 0: not created yet */
        int pidfd;
        bool is_exit_reported;
    } siblings[SIBLING_COUNT];
} stand_in = {.link = -1, .pending_reply = -1};

static void send_request(const struct stand_in_request *request) {
    int reply[2];
    if (pipe2(reply, O_CLOEXEC) != 0) return;
    if (send_with_fd(stand_in.link, request, sizeof *request, reply[1]) == 0)
        stand_in.pending_reply = reply[0];
    else close(reply[0]);
    close(reply[1]);
}

enum reply { REPLY_DONE, REPLY_LATE, REPLY_NEVER };

static enum reply await_reply(int timeout_ms) {
    char byte;
    if (stand_in.pending_reply < 0) return REPLY_NEVER;
    if (poll(&(struct pollfd){.fd = stand_in.pending_reply, .events = POLLIN}, 1, timeout_ms) != 1)
        return REPLY_LATE;
    const bool is_done = read(stand_in.pending_reply, &byte, 1) == 1;
    close(stand_in.pending_reply);
    stand_in.pending_reply = -1;
    return is_done ? REPLY_DONE : REPLY_NEVER;
}

static void link_to_stand_in(int link) {
    setsid();
    prctl(PR_SET_PDEATHSIG, SIGCHLD);
    stand_in.pid = getppid();
    stand_in.link = link;
    stand_in.can_be_dismissed = kernel_keeps_exit_status();
    send_request(&(struct stand_in_request){.operation = STAND_IN_SIGNAL}); /* for await_stand_in() */
}

void adopt_stand_in(void) {
    unsetenv(STAND_IN_VARIABLE);
    close_at_exec_from(INHERITED_LISTENER_FD);
    link_to_stand_in(INHERITED_LINK_FD);
}

void await_stand_in(void) {
    await_reply(REPLY_TIMEOUT_MS);
}

pid_t stand_in_pid(void) {
    return stand_in.pid;
}

/* Returns -1 on failure. A path would not fit into the address, so the caller has entered the directory. */
static int open_socket(const struct stand_in_spec *spec, bool is_listener) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const struct sockaddr *generic = (struct sockaddr *)&address;
    snprintf(address.sun_path, sizeof address.sun_path, "%s", strrchr(spec->socket, '/') + 1);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (is_listener) unlink(address.sun_path); /* left by a stand-in that was killed */
    if (is_listener ? bind(fd, generic, sizeof address) == 0 && listen(fd, SOMAXCONN) == 0
                    : connect(fd, generic, sizeof address) == 0)
        return fd;
    close(fd);
    return -1;
}

_Noreturn static void exec_stand_in(const struct stand_in_spec *spec, pid_t shim, pid_t root, int listener,
                                    int link) {
    char program[PATH_MAX], numbers[3][16];
    const int directory_length = (int)(strrchr(spec->shim_program, '/') - spec->shim_program);
    snprintf(program, sizeof program, "%.*s/krg-stand-in", directory_length, spec->shim_program);
    snprintf(numbers[0], sizeof numbers[0], "%u", spec->uid);
    snprintf(numbers[1], sizeof numbers[1], "%d", shim);
    snprintf(numbers[2], sizeof numbers[2], "%d", root);
    exec_with_link((char *[]){program, strdup(spec->shim_program), strdup(spec->socket), numbers[0],
                              numbers[1], numbers[2], NULL},
                   listener, link);
}

/*
 * Runs in the new process that has the stand-in's PID, and returns in its child, the first shim. The shim
 * thus does not wait for the stand-in's execve.
 */
static void become_stand_in(const struct stand_in_spec *spec, const struct shim_request *request,
                            int listener) {
    int pair[2];
    const int own_listener = open_socket(spec, true);
    if (own_listener < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0)
        die(EXIT_REFUSED, "cannot listen at %s: %m", spec->socket);
    detach_daemon((int[]){listener, own_listener, pair[0], pair[1]}, 4);
    const pid_t shim = fork_with_pid(request->preferred_pid);
    if (shim < 0) _exit(EXIT_REFUSED);
    if (shim > 0) exec_stand_in(spec, shim, request->root, own_listener, pair[0]);
    close(own_listener);
    close(pair[0]);
    link_to_stand_in(pair[1]);
}

/* Returns false if no stand-in listens, or if the stand-in exits first. */
static bool request_shim(const struct stand_in_spec *spec, const struct shim_request *request, int listener) {
    char byte;
    const int socket = open_socket(spec, false);
    if (socket < 0) return false;
    if (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, ACCEPT_TIMEOUT_MS) != 1)
        die(EXIT_REFUSED, "process %d, which stands in for the parent on this node, does not answer",
            spec->pid);
    const bool is_sent =
        read(socket, &byte, 1) == 1 && send_with_fd(socket, request, sizeof *request, listener) == 0;
    close(socket);
    return is_sent;
}

bool daemonize_under_stand_in(const struct stand_in_spec *spec, const struct shim_request *request,
                              int listener) {
    char directory[PATH_MAX], name[32];
    const long long deadline_ms = now_ms() + TRANSITION_TIMEOUT_MS;
    snprintf(directory, sizeof directory, "%.*s", (int)(strrchr(spec->socket, '/') - spec->socket),
             spec->socket);
    if (chdir(directory) != 0) die(EXIT_REFUSED, "cannot enter %s: %m", directory);
    for (int misses = 0; misses < MAX_ATTEMPTS_WITHOUT_HOLDER && now_ms() < deadline_ms; poll(NULL, 0, 1)) {
        /* Of several shims that start together, only one gets the PID. */
        struct clone_args args = {
            .exit_signal = SIGCHLD, .set_tid = (uintptr_t)&spec->pid, .set_tid_size = 1};
        const pid_t child = clone3(&args);
        if (child == 0) {
            become_stand_in(spec, request, listener);
            return true;
        }
        if (child > 0 || request_shim(spec, request, listener)) _exit(0);
        if (read_proc(spec->pid, "comm", name, sizeof name) <= 0) misses++;
        else if (strcmp(name, "krg-stand-in\n") != 0 && strcmp(name, "krg-shim\n") != 0) break;
    }
    return false;
}

pid_t clone_sibling(enum sibling sibling, uint64_t flags, pid_t pid) {
    struct clone_args args = {.flags = flags | CLONE_PIDFD,
                              .pidfd = (uintptr_t)&stand_in.siblings[sibling].pidfd};
    if (stand_in.pid > 0) args.flags |= CLONE_PARENT;
    else args.exit_signal = SIGCHLD;
    if (pid > 0) {
        args.set_tid = (uintptr_t)&pid;
        args.set_tid_size = 1;
    }
    const pid_t child = clone3(&args);
    if (child > 0) stand_in.siblings[sibling].pid = child;
    return child;
}

void watch_restored_root(pid_t root, int pidfd, bool is_guest) {
    const bool is_needed = stand_in.pid != 0 && stand_in.siblings[SIBLING_ROOT].pid == 0;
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
    for (int i = 0; i < SIBLING_COUNT && stand_in.pid > 0; i++)
        if (stand_in.siblings[i].pid == pid && has_exited(i)) return true;
    return false;
}

static void close_link(void) {
    close(stand_in.link);
    stand_in.link = -1;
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
    if (is_over && stand_in.link >= 0) close_link();
    return event;
}

static bool is_orphaned(int sibling) {
    return stand_in.pid > 0 && stand_in.link < 0 && stand_in.siblings[sibling].pid > 0 &&
           !stand_in.siblings[sibling].is_exit_reported;
}

struct child_event next_sibling_event(void) {
    struct child_event event;
    /* A stand-in that exits with unread requests causes one ECONNRESET, ahead of its remaining events. */
    for (ssize_t size; stand_in.link >= 0 &&
                       ((size = recv(stand_in.link, &event, sizeof event, 0)) >= 0 || errno != EAGAIN);) {
        if (size == sizeof event) return record_event(event);
        if (size >= 0 || errno != ECONNRESET) close_link();
    }
    for (int i = 0; i < SIBLING_COUNT; i++) {
        if (!is_orphaned(i) || !has_exited(i)) continue;
        event.pid = stand_in.siblings[i].pid;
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

bool signal_from_stand_in(int pidfd, const struct user_signal *signal) {
    const struct stand_in_request request = {
        .operation = STAND_IN_SIGNAL, .signal = *signal, .start_ticks = read_start_ticks(signal->pid)};
    /* The user can stop the stand-in, which must delay the shim only once. */
    if (stand_in.link < 0 || await_reply(0) == REPLY_LATE) return false;
    if (!signal_pidfd(pidfd, 0, false)) return false; /* the start time may be that of a later process */
    send_request(&request);
    return await_reply(REPLY_TIMEOUT_MS) != REPLY_NEVER;
}

void dismiss_stand_in(void) {
    const struct stand_in_request request = {.operation = STAND_IN_EXIT};
    if (stand_in.link >= 0 && stand_in.can_be_dismissed)
        send(stand_in.link, &request, sizeof request, MSG_NOSIGNAL);
}
