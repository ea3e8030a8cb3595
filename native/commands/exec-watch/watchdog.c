/*
 * A watchdog process that ends the interception if krg-exec-watch stops answering pings. While krg-exec-watch
 * hangs, no program on the node can start, including any program that the agent would need for recovery.
 *
 * SIGKILL alone is not sufficient, because a process that waits for a kernel lock keeps its descriptors. The
 * watchdog therefore shares the descriptor table of krg-exec-watch, and closes the fanotify descriptor
 * itself.
 */
#include "base/system/linux-calls.h"
#include "commands/exec-watch/exec-watch.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static const int PING_INTERVAL_MS = 1000;
static const int PING_TIMEOUT_MS = 2000;

/* Both pipes carry single bytes. */
static int pings[2], replies[2];

/* Returns false if krg-exec-watch has exited, or has not replied in time. */
static bool ping(int monitor) {
    struct pollfd events[] = {{.fd = monitor, .events = POLLIN}, {.fd = replies[0], .events = POLLIN}};
    char byte = '?';
    return poll(events, 1, PING_INTERVAL_MS) <= 0 && write(pings[1], &byte, 1) == 1 &&
           poll(events, 2, PING_TIMEOUT_MS) > 0 && read(replies[0], &byte, 1) == 1;
}

static _Noreturn void run_watchdog(int monitor) {
    prctl(PR_SET_NAME, "krg-exec-guard");
    raise_priority();
    while (ping(monitor)) continue;
    syscall(SYS_pidfd_send_signal, monitor, SIGKILL, NULL, 0);
    syscall(SYS_close_range, 0U, ~0U, 0U);
    _exit(0);
}

int start_watchdog(int *watchdog_pidfd) {
    int monitor = pidfd_open(getpid());
    if (monitor < 0 || pipe2(pings, O_CLOEXEC | O_NONBLOCK) != 0 ||
        pipe2(replies, O_CLOEXEC | O_NONBLOCK) != 0)
        return -1;
    long child = syscall(SYS_clone, CLONE_FILES | CLONE_PIDFD | SIGCHLD, NULL, watchdog_pidfd, NULL, 0UL);
    if (child == 0) run_watchdog(monitor);
    return child < 0 ? -1 : pings[0];
}

void answer_watchdog(void) {
    char byte;
    if (read(pings[0], &byte, 1) == 1) write(replies[1], &byte, 1);
}
