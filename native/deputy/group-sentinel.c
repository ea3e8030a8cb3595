/* A second process in a deputy's process group, and what it says. When the deputy is killed it says that too:
 * SIGKILL for the group would have ended both. */
#include "deputy/group-sentinel.h"

#include "lib/clock.h"
#include "lib/frames.h"
#include "lib/linux-calls.h"
#include "lib/root-socket.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>

static const int RESPAWN_DELAY_MS = 1000;
/* The deputy must have got a signal for the group, too, when it hears of it from here. */
static const struct timespec SIGNAL_DELAY = {.tv_nsec = 1000000};
/* timeout(1) kills its command first, and then its group. */
static const int GROUP_KILL_GRACE_MS = 50;
/* How long an agent that is being replaced can take to ask. */
static const int AGENT_CONNECT_TIMEOUT_MS = 60000;
static const int STOP_TIMEOUT_MS = 200;

enum { DEPUTY_FD, SIGNAL_FD, LISTENER_FD, FD_COUNT };

/* Runs in the witness from here on. */

void set_process_title(char **arguments, const char *name) {
    char *end = arguments[0];
    for (char **at = arguments; *at != NULL; at++) end = *at + strlen(*at);
    size_t capacity = (size_t)(end - arguments[0]);
    memset(arguments[0], 0, capacity);
    memcpy(arguments[0], name, capacity <= strlen(name) ? capacity : strlen(name));
    prctl(PR_SET_NAME, name);
}

static bool keep_only_fds(const int fds[FD_COUNT]) {
    int copies[FD_COUNT];
    for (int i = 0; i < FD_COUNT; i++)
        if ((copies[i] = fcntl(fds[i], F_DUPFD, FD_COUNT)) < 0) return false;
    for (int i = 0; i < FD_COUNT; i++)
        if (dup2(copies[i], i) < 0) return false;
    return close_from(FD_COUNT) == 0;
}

static void forward_signals(pid_t deputy) {
    struct signalfd_siginfo info;
    while (read(SIGNAL_FD, &info, sizeof info) == (ssize_t)sizeof info) {
        if (is_shutdown_signal(&info)) _exit(0);
        /* The deputy's own: it has this process go on. */
        if (info.ssi_pid != (uint32_t)deputy) send(DEPUTY_FD, &info, sizeof info, MSG_NOSIGNAL);
    }
}

/* The deputy was killed. This process was not, unless that comes now. */
_Noreturn static void report_deputy_killed(void) {
    unsigned char frame[FRAME_HEADER_BYTES];
    struct pollfd listener_poll = {.fd = LISTENER_FD, .events = POLLIN};
    poll(NULL, 0, GROUP_KILL_GRACE_MS);
    setsid();
    signals_unblock_all();
    if (poll(&listener_poll, 1, AGENT_CONNECT_TIMEOUT_MS) != 1) _exit(0);
    int agent = accept_root(LISTENER_FD);
    write_u8(write_u32(frame, 1), FRAME_DEPUTY_KILLED);
    if (agent >= 0) send(agent, frame, sizeof frame, MSG_NOSIGNAL);
    _exit(0);
}

_Noreturn static void run_sentinel(const int fds[FD_COUNT], char **arguments, pid_t deputy) {
    pid_t sentinel_pid = getpid();
    char byte;
    set_process_title(arguments, "krg-sentinel");
    if (!keep_only_fds(fds) || chdir("/") != 0 ||
        send(DEPUTY_FD, &sentinel_pid, sizeof sentinel_pid, MSG_NOSIGNAL) < 0)
        _exit(1);
    for (;;) {
        struct pollfd pollfds[] = {{.fd = DEPUTY_FD, .events = POLLIN}, {.fd = SIGNAL_FD, .events = POLLIN}};
        if (poll(pollfds, 2, -1) < 0) continue;
        if (pollfds[1].revents != 0 && pollfds[0].revents == 0) nanosleep(&SIGNAL_DELAY, NULL);
        forward_signals(deputy);
        if (pollfds[0].revents == 0) continue;
        if (recv(DEPUTY_FD, &byte, sizeof byte, 0) <= 0) report_deputy_killed();
        setsid();
        _exit(0);
    }
}

/* Runs in the deputy. */

/* By way of a child that ends at once: its parent is init, and no program has a child that it does not know.
 */
static bool start_sentinel(struct sentinel *sentinel, int signals, int listener) {
    int pair[2];
    pid_t deputy = getpid(), sentinel_pid = 0;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return false;
    pid_t child = fork();
    if (child == 0 && fork() == 0)
        run_sentinel((int[FD_COUNT]){[DEPUTY_FD] = pair[1], [SIGNAL_FD] = signals, [LISTENER_FD] = listener},
                     sentinel->arguments, deputy);
    if (child == 0) _exit(0);
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
    close(pair[1]);
    sentinel->fd = pair[0];
    if (recv(pair[0], &sentinel_pid, sizeof sentinel_pid, 0) != (ssize_t)sizeof sentinel_pid) return false;
    sentinel->pid = sentinel_pid;
    return true;
}

/* False when it is gone. */
static bool receive_signals(struct sentinel *sentinel, struct signal_queue *signals, int flags) {
    struct signalfd_siginfo info;
    while (signals_have_capacity(signals)) {
        ssize_t count = recv(sentinel->fd, &info, sizeof info, flags);
        if (count == (ssize_t)sizeof info) signals_confirm_group(signals, &info);
        else return count < 0 && errno == EAGAIN;
    }
    return true;
}

static void close_sentinel(struct sentinel *sentinel) {
    if (sentinel->fd >= 0) close(sentinel->fd);
    sentinel->fd = -1;
    sentinel->respawn_ms = now_ms() + RESPAWN_DELAY_MS;
}

void sentinel_work(struct sentinel *sentinel, struct signal_queue *signals, int listener) {
    if (!signals->represents_group) return;
    /* Whatever has come by now, while the program was moved or its user allows no more processes. */
    if (sentinel->fd < 0) signals_assume_group(signals);
    if (sentinel->fd < 0 && now_ms() >= sentinel->respawn_ms &&
        !start_sentinel(sentinel, signals->fd, listener))
        close_sentinel(sentinel);
    /* What has stopped both may have ended for the deputy alone. */
    if (sentinel->fd >= 0 && signals->continued) kill(sentinel->pid, SIGCONT);
    signals->continued = false;
    if (sentinel->fd >= 0 && !receive_signals(sentinel, signals, MSG_DONTWAIT)) close_sentinel(sentinel);
}

int sentinel_timeout_ms(const struct sentinel *sentinel, const struct signal_queue *signals) {
    if (!signals->represents_group || sentinel->fd >= 0) return -1;
    long long remaining_ms = sentinel->respawn_ms - now_ms();
    return remaining_ms < 0 ? 0 : (int)remaining_ms;
}

void sentinel_stop(struct sentinel *sentinel, struct signal_queue *signals) {
    struct timeval timeout = {.tv_usec = STOP_TIMEOUT_MS * 1000};
    signals->represents_group = false;
    if (sentinel->fd < 0) return;
    setsockopt(sentinel->fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    send(sentinel->fd, "", 1, MSG_NOSIGNAL);
    if (receive_signals(sentinel, signals, 0) || errno == EAGAIN) kill(sentinel->pid, SIGKILL);
    close_sentinel(sentinel);
}
