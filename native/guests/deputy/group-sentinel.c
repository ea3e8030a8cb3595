/*
 * krg-sentinel, the helper that detects signals sent to a whole process group, and the deputy's code that
 * manages the helper. The deputy is the relay that replaces a migrated process on its home node.
 *
 * A process cannot tell whether a signal was sent to its PID or to its group. The sentinel is therefore a
 * second process in the deputy's group, which reports the signals that it receives to the deputy. A signal
 * that reaches both processes was a group signal.
 *
 * The sentinel also reports the deputy's death to the agent. A surviving sentinel shows that SIGKILL targeted
 * only the deputy, because SIGKILL for the group would have killed both processes.
 */
#include "guests/deputy/group-sentinel.h"

#include "base/agent/frames.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/linux-calls.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>

static const int RESPAWN_DELAY_MS = 1000;
/*
 * The sentinel waits this long before reporting a signal, so that the deputy has received its own copy of a
 * group signal by the time the report arrives.
 */
static const struct timespec SIGNAL_DELAY = {.tv_nsec = 1000000};
/*
 * How long the sentinel stays in the group after the deputy has died. The delay catches the group kill of
 * timeout(1), which kills its command first and the process group afterwards.
 */
static const int GROUP_KILL_GRACE_MS = 50;
/*
 * How long the sentinel waits for the agent to connect after the deputy has died. The agent may be in the
 * middle of a restart.
 */
static const int AGENT_CONNECT_TIMEOUT_MS = 60000;
static const int STOP_TIMEOUT_MS = 200;

enum { DEPUTY_FD, SIGNAL_FD, LISTENER_FD, FD_COUNT };

/* The functions from here through run_sentinel() run in the sentinel process. */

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
        /* Skip the SIGCONT that the deputy itself sends to wake the sentinel. */
        if (info.ssi_pid != (uint32_t)deputy) send(DEPUTY_FD, &info, sizeof info, MSG_NOSIGNAL);
    }
}

/*
 * Called when the deputy has been killed. If the sentinel survives the grace period, the group was not
 * killed. The sentinel then accepts the agent's connection on the deputy's socket and sends DEPUTY_KILLED.
 */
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

/* The remaining functions run in the deputy. */

/*
 * Starts the sentinel with a double fork. The sentinel is reparented to init, so that no program finds a
 * child that it never created.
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

/* Reads the signals that the sentinel has reported. Returns false if the sentinel has exited. */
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
    /*
     * No sentinel was running when these signals arrived, for example because the migration was still in
     * progress or the user's process limit prevented the fork.
     */
    if (sentinel->fd < 0) signals_assume_group(signals);
    if (sentinel->fd < 0 && now_ms() >= sentinel->respawn_ms &&
        !start_sentinel(sentinel, signals->fd, listener))
        close_sentinel(sentinel);
    /* A stop signal for the group stops both processes, but the SIGCONT may have gone only to the deputy. */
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

void sentinel_restart(struct sentinel *sentinel, struct signal_queue *signals, int listener) {
    signals->maybe_group_mask = 0; /* the earlier signals were not meant for the new group */
    signals->represents_group = true;
    sentinel->respawn_ms = 0;
    sentinel_work(sentinel, signals, listener);
}
