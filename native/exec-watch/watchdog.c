/*
 * A watchdog process that kills krg-exec-watch if it stops answering pings. While krg-exec-watch hangs, no
 * program on the node can start, including any program that the agent would need for recovery.
 */
#include "exec-watch/exec-watch.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

static const int PING_INTERVAL_MS = 1000;
static const int PING_TIMEOUT_MS = 2000;

/*
 * Waits up to `timeout_ms` and sets `answered` if a reply arrived. Returns false if krg-exec-watch has
 * exited.
 */
static bool wait_for_reply(int socket, short events, int timeout_ms, bool *answered) {
    struct pollfd poll_entry = {.fd = socket, .events = events};
    char answer;
    *answered = poll(&poll_entry, 1, timeout_ms) > 0 && (poll_entry.revents & POLLIN) != 0 &&
                recv(socket, &answer, 1, MSG_DONTWAIT) == 1;
    return (poll_entry.revents & (POLLHUP | POLLERR)) == 0;
}

static _Noreturn void run_watchdog(pid_t monitor_pid, int socket) {
    bool answered = true;
    prctl(PR_SET_NAME, "krg-exec-guard");
    for (int fd = 0; fd <= AGENT_FD; fd++)
        close(fd); /* the agent detects the exit of krg-exec-watch by EOF on these pipes */
    while (answered) {
        if (!wait_for_reply(socket, 0, PING_INTERVAL_MS, &answered) ||
            send(socket, "?", 1, MSG_NOSIGNAL) != 1)
            _exit(0);
        if (!wait_for_reply(socket, POLLIN, PING_TIMEOUT_MS, &answered)) _exit(0);
    }
    if (getppid() == monitor_pid) kill(monitor_pid, SIGKILL);
    _exit(0);
}

int start_watchdog(void) {
    int pair[2];
    pid_t monitor_pid = getpid();
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return -1;
    pid_t child = fork();
    if (child < 0) return -1;
    if (child == 0) {
        close(pair[0]);
        run_watchdog(monitor_pid, pair[1]);
    }
    close(pair[1]);
    return pair[0];
}

void answer_watchdog(int watchdog_fd) {
    char ping;
    if (recv(watchdog_fd, &ping, 1, MSG_DONTWAIT) == 1)
        send(watchdog_fd, &ping, 1, MSG_DONTWAIT | MSG_NOSIGNAL);
}
