/*
 * Restart of a checkpoint by an ordinary user. Only root can restore a program under its original PIDs, so
 * two krg-restart processes cooperate:
 * - The client runs as the user and sends a request to the agent.
 * - The agent starts a second krg-restart as root and hands over the client's connection.
 *
 * The client passes its standard streams over the connection, and then sends one byte for each signal that it
 * forwards. The root process replies with the program's wait statuses.
 */
#include "restart/restart.h"

#include "lib/control.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/terminal-relay.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

static const char SOCKET_PATH[] = "/run/krg/run.sock";
enum { STREAMS = 3, STREAMS_TIMEOUT_S = 10, FROM_TERMINAL = 0x80 };

union streams_message {
    char bytes[CMSG_SPACE(STREAMS * sizeof(int))];
    struct cmsghdr head;
};

static int open_signalfd(const sigset_t *set) {
    int fd = signalfd(-1, set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (fd < 0) die(EXIT_REFUSED, "cannot create a signalfd: %m");
    return fd;
}

/* Blocks all signals and returns the full signal set. */
static sigset_t block_all(void) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    return all;
}

static bool send_streams(int agent, const int streams[STREAMS]) {
    union streams_message control = {.bytes = {0}};
    char byte = 0;
    struct iovec text = {.iov_base = &byte, .iov_len = 1};
    struct msghdr message = {
        .msg_iov = &text, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control.bytes};
    control.head = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(STREAMS * sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(&control.head), streams, STREAMS * sizeof(int));
    return sendmsg(agent, &message, MSG_NOSIGNAL) == 1;
}

static int request_restart(const char *pid, const char *version) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct frame reply;
    int agent = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    strcpy(address.sun_path, SOCKET_PATH);
    if (agent < 0 || connect(agent, (struct sockaddr *)&address, sizeof address) != 0)
        die(EXIT_REFUSED, "cannot connect to the agent at %s: %m", SOCKET_PATH);
    if (!send_control(
            agent, FRAME_RESTART,
            CONTROL(restart_version, .pid = strtoull(pid, NULL, 10), .version = strtoull(version, NULL, 10))))
        die(EXIT_REFUSED, "cannot send the request to the agent: %m");
    if (!receive_frame(agent, FRAME_MAX_BYTES, &reply))
        die(EXIT_REFUSED, "the agent closed the connection without replying");
    if (reply.type == FRAME_RESTART_ACCEPTED) return agent;
    const RunRefusal *refusal = UNPACK_OR_DIE(run_refusal, &reply);
    die(refusal->exit_code >= 1 && refusal->exit_code <= 255 ? refusal->exit_code : EXIT_REFUSED, "%s",
        refusal->message);
}

static void send_signal(struct terminal_relay *relay, const struct signalfd_siginfo *info) {
    uint8_t signal_byte = (uint8_t)(info->ssi_signo | (info->ssi_code == SI_KERNEL ? FROM_TERMINAL : 0));
    send(relay->wakeup_fd, &signal_byte, 1, MSG_NOSIGNAL);
}

static bool has_program_exited(struct terminal_relay *relay, int *status) {
    ssize_t size = recv(relay->wakeup_fd, status, sizeof *status, MSG_DONTWAIT);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return false;
    /* If the root process exits without sending a status, it has printed the reason on standard error. */
    if (size != sizeof *status) *status = EXIT_REFUSED << 8; /* encoded as a wait status */
    if (!WIFSTOPPED(*status)) return true;
    restore_terminal();
    raise(SIGSTOP); /* so that the user's shell sees a stopped job */
    return false;
}

/*
 * Creates a pty for the program and relays between the pty and the user's terminal. A terminal can control
 * only one session, and the user's terminal already controls the session of the shell. No pty is created if
 * other processes use the terminal concurrently, as in a background job or a pipeline.
 */
static void interpose_pty(struct terminal_relay *relay, int streams[STREAMS]) {
    struct fdio inner, outer;
    int slave;
    if (!isatty(0) || !isatty(1) || tcgetpgrp(0) != getpgrp()) return;
    open_pty(&relay->master, &slave);
    for (int fd = 0; fd < STREAMS; fd++)
        if (isatty(fd)) streams[fd] = slave;
    fdio_open(&outer, 0, FDIO_READ);
    fdio_adopt(&inner, fcntl(relay->master, F_DUPFD_CLOEXEC, STREAMS));
    struct stream *input_stream = add_stream(relay, &outer, &inner);
    input_stream->is_input = input_stream->to_pty = true;
    fdio_adopt(&inner, relay->master);
    inner.terminal = true;
    fdio_open(&outer, 1, FDIO_WRITE);
    add_stream(relay, &inner, &outer);
    relay->outer_terminal = true;
}

_Noreturn void restart_via_agent(const char *pid, const char *version) {
    static struct terminal_relay relay = {
        .master = -1, .forward_signal = send_signal, .has_exited = has_program_exited};
    int streams[STREAMS] = {0, 1, 2};
    relay.wakeup_fd = request_restart(pid, version);
    sigset_t all = block_all();
    relay.signals = open_signalfd(&all);
    interpose_pty(&relay, streams);
    if (!send_streams(relay.wakeup_fd, streams))
        die(EXIT_REFUSED, "cannot hand over the standard streams: %m");
    if (relay.outer_terminal) close(streams[0]);
    int status = run_relay(&relay);
    restore_terminal();
    exit_with_wait_status(status);
}

static bool receive_streams(int caller) {
    int streams[STREAMS];
    union streams_message control;
    char byte;
    struct iovec text = {.iov_base = &byte, .iov_len = 1};
    struct msghdr message = {
        .msg_iov = &text, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control.bytes};
    if (recvmsg(caller, &message, MSG_CMSG_CLOEXEC) != 1 || message.msg_controllen < sizeof(struct cmsghdr) ||
        control.head.cmsg_type != SCM_RIGHTS || control.head.cmsg_len != CMSG_LEN(sizeof streams))
        return false;
    memcpy(streams, CMSG_DATA(&control.head), sizeof streams);
    for (int i = 0; i < STREAMS; i++)
        if (dup2(streams[i], i) != i || close(streams[i]) != 0) return false;
    return true;
}

/*
 * Forks and returns in the child, which gets its own process group. Job control does not stop an orphaned
 * group, so the group needs a parent in the same session. The parent stays behind as the session leader and
 * acquires the pty that the client created.
 */
static void fork_under_session_leader(void) {
    int terminal = find_terminal_fd();
    block_all(); /* Otherwise the user could stop this root process (Ctrl-Z) but not continue it. */
    bool owns_terminal = terminal >= 0 && ioctl(terminal, TIOCSCTTY, 0) == 0;
    pid_t child = fork();
    if (child > 0) {
        close_from(0);
        while (waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
        /*
         * When a session leader exits, the foreground group gets SIGHUP. Take the foreground first, to
         * protect any processes that the program has left behind.
         */
        if (owns_terminal) tcsetpgrp(open("/dev/tty", O_RDWR | O_CLOEXEC), getpgrp());
        _exit(0);
    }
    if (child < 0 || setpgid(0, 0) != 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (owns_terminal) put_in_foreground(getpgrp());
}

bool adopt_caller_streams(int caller) {
    const struct timeval timeout = {.tv_sec = STREAMS_TIMEOUT_S};
    fcntl(caller, F_SETFL, 0); /* clear O_NONBLOCK, which the agent had set */
    fcntl(caller, F_SETFD, FD_CLOEXEC);
    setsockopt(caller, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    if (!send_control(caller, FRAME_RESTART_ACCEPTED, NULL) || !receive_streams(caller)) return false;
    fork_under_session_leader();
    return true;
}

/* Delivers a signal from the client. SIGCONT and signals from the terminal go to the whole process group. */
static void deliver_signal(pid_t pid, uint8_t signal_byte) {
    int number = signal_byte & ~FROM_TERMINAL;
    pid_t group = getpgid(pid);
    kill((number == SIGCONT || number != signal_byte) && group > 0 ? -group : pid, number);
}

/* Sends the program's stops and exit to the client. Returns true if the program has exited. */
static bool report_status(pid_t pid, int caller) {
    int status;
    while (waitpid(pid, &status, WNOHANG | WUNTRACED) == pid) {
        send(caller, &status, sizeof status, MSG_NOSIGNAL);
        if (!WIFSTOPPED(status)) return true;
    }
    return false;
}

_Noreturn void proxy_for_caller(pid_t pid, int caller) {
    sigset_t child;
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    struct pollfd pollfds[] = {{.fd = caller, .events = POLLIN},
                               {.fd = open_signalfd(&child), .events = POLLIN}};
    close_range(0, STREAMS - 1, 0); /* only the program should hold the streams */
    while (!report_status(pid, caller)) {
        struct signalfd_siginfo info;
        uint8_t signal_byte;
        if (poll(pollfds, 2, -1) < 0) continue;
        if (pollfds[1].revents != 0 && read(pollfds[1].fd, &info, sizeof info) < 0) continue;
        if (pollfds[0].revents == 0) continue;
        if (recv(caller, &signal_byte, 1, 0) == 1) deliver_signal(pid, signal_byte);
        else pollfds[0].fd = -1; /* the client is gone; the program keeps running */
    }
    exit(0);
}
