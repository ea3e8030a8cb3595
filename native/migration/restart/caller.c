/*
 * Restart of a checkpoint by an ordinary user. Only root can restore a program under its original PIDs, so
 * two krg-restart processes cooperate:
 * - The client runs as the user and sends a request to the agent.
 * - The agent starts a second krg-restart as root and hands over the client's connection.
 *
 * The client passes its standard streams over the connection, and then sends one byte for each signal that it
 * forwards. The root process replies with the program's wait statuses.
 *
 * When root restarts a user's checkpoint, krg-restart forks into the same two roles. The client then relays
 * every stream, so that the user's program gets nothing that belongs to root's shell.
 */
#include "migration/restart/restart.h"

#include "base/agent/control.h"
#include "base/io/passed-descriptor.h"
#include "base/io/shared-descriptor.h"
#include "base/io/terminal-relay.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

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
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <termios.h>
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
    if (info->ssi_signo == SIGPIPE && info->ssi_pid == (uint32_t)getpid()) return; /* the relay's own write */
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

static struct terminal_relay client = {
    .master = -1, .forward_signal = send_signal, .has_exited = has_program_exited};

/* Replaces each terminal in `streams` with a new pty, which the client relays. Returns the pty's slave. */
static int interpose_pty(int streams[STREAMS]) {
    struct fdio inner, outer;
    int slave, output = isatty(1) ? 1 : isatty(2) ? 2 : 0;
    open_pty(&client.master, &slave);
    for (int fd = 0; fd < STREAMS; fd++)
        if (isatty(fd)) streams[fd] = slave;
    client.outer_terminal = isatty(0);
    if (client.outer_terminal) {
        fdio_open(&outer, 0, FDIO_READ);
        fdio_adopt(&inner, fcntl(client.master, F_DUPFD_CLOEXEC, STREAMS));
        struct stream *input_stream = add_stream(&client, &outer, &inner);
        input_stream->is_input = input_stream->to_pty = true;
    }
    fdio_adopt(&inner, client.master);
    inner.terminal = true;
    fdio_open(&outer, fcntl(output, F_DUPFD_CLOEXEC, STREAMS), FDIO_WRITE);
    add_stream(&client, &inner, &outer);
    return slave;
}

_Noreturn static void run_client(void) {
    int status = run_relay(&client);
    restore_terminal();
    exit_with_wait_status(status);
}

/*
 * The program needs a pty, because a terminal can control only one session, and the user's terminal already
 * controls the session of the shell. No pty is created if other processes use the terminal concurrently, as
 * in a background job or a pipeline.
 */
_Noreturn void restart_via_agent(const char *pid, const char *version) {
    int streams[STREAMS] = {0, 1, 2};
    client.wakeup_fd = request_restart(pid, version);
    sigset_t all = block_all();
    client.signals = open_signalfd(&all);
    int slave = isatty(0) && isatty(1) && tcgetpgrp(0) == getpgrp() ? interpose_pty(streams) : -1;
    if (!send_streams(client.wakeup_fd, streams))
        die(EXIT_REFUSED, "cannot hand over the standard streams: %m");
    if (slave >= 0) close(slave);
    run_client();
}

/* Returns the program's end of a new pipe, which the client relays to or from its standard stream `fd`. */
static int interpose_pipe(int fd) {
    struct fdio inner, outer;
    int ends[2];
    bool is_input = fd == STDIN_FILENO;
    if (pipe2(ends, O_CLOEXEC) != 0) die(EXIT_REFUSED, "cannot create a pipe: %m");
    fdio_open(&outer, fd, is_input ? FDIO_READ : FDIO_WRITE);
    fdio_adopt(&inner, ends[is_input]);
    add_stream(&client, is_input ? &outer : &inner, is_input ? &inner : &outer)->is_input = is_input;
    return ends[!is_input];
}

static bool is_same_file(int first, int second) {
    struct stat a, b;
    return fstat(first, &a) == 0 && fstat(second, &b) == 0 && a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

/* Leaves the echo and the output processing to the outer terminal, which a pipeline may share. */
static void keep_outer_settings(int slave) {
    struct termios settings;
    client.keeps_settings = true;
    if (tcgetattr(slave, &settings) != 0) return;
    settings.c_lflag &= ~(tcflag_t)ECHO;
    settings.c_oflag &= ~(tcflag_t)OPOST;
    tcsetattr(slave, TCSANOW, &settings);
}

/* Fills `streams` with a pty and pipes that the client relays. Returns the pty's slave, or -1. */
static int interpose_all(int streams[STREAMS], uid_t user) {
    int slave = find_terminal_fd() >= 0 ? interpose_pty(streams) : -1;
    if (slave >= 0 && fchown(slave, user, (gid_t)-1) != 0) die(EXIT_REFUSED, "cannot create a terminal: %m");
    if (slave >= 0 && !(isatty(0) && isatty(1))) keep_outer_settings(slave);
    for (int fd = 0; fd < STREAMS; fd++) {
        if (streams[fd] >= 0) continue;
        /* After 2>&1, a common pipe preserves the order of the output. */
        streams[fd] = fd == STDERR_FILENO && is_same_file(1, 2) ? streams[1] : interpose_pipe(fd);
    }
    return slave;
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
    /* The kernel skips this check for root. Through /dev/tty, the program can both read and write. */
    bool owns_terminal = terminal >= 0 && (fcntl(terminal, F_GETFL) & O_ACCMODE) == O_RDWR &&
                         ioctl(terminal, TIOCSCTTY, 0) == 0;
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

/* Accepts the restart and permits the client to pass descriptors, which the agent's sockets refuse. */
static bool request_streams(int caller) {
    enable_fd_passing(caller);
    return send_control(caller, FRAME_RESTART_ACCEPTED, NULL);
}

bool adopt_caller_streams(int caller) {
    const struct timeval timeout = {.tv_sec = STREAMS_TIMEOUT_S};
    fcntl(caller, F_SETFL, 0); /* clear O_NONBLOCK, which the agent had set */
    fcntl(caller, F_SETFD, FD_CLOEXEC);
    setsockopt(caller, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    if (!request_streams(caller) || !receive_streams(caller)) return false;
    fork_under_session_leader();
    return true;
}

int fork_behind_relay(uid_t user) {
    int streams[STREAMS] = {-1, -1, -1}, link[2];
    sigset_t all = block_all();
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, link) != 0)
        die(EXIT_REFUSED, "cannot create a socket: %m");
    int slave = interpose_all(streams, user);
    pid_t child = fork();
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child > 0) {
        /* The slave stays open, so that Ctrl-C also reaches a program that has no descriptor of the pty. */
        for (int fd = 0; fd < STREAMS; fd++)
            if (streams[fd] != slave && (fd == 0 || streams[fd] != streams[fd - 1])) close(streams[fd]);
        close(link[1]);
        client.wakeup_fd = link[0];
        client.signals = open_signalfd(&all);
        run_client();
    }
    for (int fd = 0; fd < STREAMS; fd++)
        if (dup2(streams[fd], fd) != fd) die(EXIT_REFUSED, "cannot replace the standard streams: %m");
    if (setsid() < 0 || chdir("/") != 0) die(EXIT_REFUSED, "cannot start a session: %m");
    close_all_except(STREAMS, &link[1], 1);
    fork_under_session_leader();
    return link[1];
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
