/*
 * krg-exit-watch: reports the exit status of processes that are not children of the agent (krgd), for the
 * job history. Node.js cannot open a pidfd. See docs/design/job-history.md.
 *
 * Reads any number of WatchedProcess requests, and replies with WatchEvents. Exits at the end of its input.
 */
#include "base/agent/control.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/exit-status.h"
#include "base/process/proc.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

struct watch {
    WatchedProcess *process;
    int pidfd;
};

static void release(struct watch *watch) {
    if (watch->pidfd >= 0) close(watch->pidfd);
    free_control(watch->process);
    free(watch);
}

/* Returns false at the end of the input. */
static bool start_watch(int epoll_fd) {
    struct frame request;
    if (!receive_frame(STDIN_FILENO, FRAME_MAX_BYTES, &request)) return false;
    struct watch *watch = malloc(sizeof *watch);
    if (watch == NULL) die(EXIT_REFUSED, "out of memory");
    WatchedProcess *process = watch->process = UNPACK_OR_DIE(watched_process, &request);
    watch->pidfd = pidfd_open(process->outer_pid);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = watch};
    const bool is_watched = watch->pidfd >= 0 &&
                            read_start_ticks(process->outer_pid) == process->start_ticks &&
                            epoll_ctl(epoll_fd, EPOLL_CTL_ADD, watch->pidfd, &event) == 0;
    write_reply(CONTROL(watch_event, .process = process,
                        .state = is_watched ? WATCH_STATE__WATCH_STARTED : WATCH_STATE__WATCH_MISSED));
    if (!is_watched) release(watch);
    return true;
}

static void report_exit(struct watch *watch) {
    int status = 0;
    const bool is_known = read_exit_status(watch->process->outer_pid, watch->pidfd, &status);
    write_reply(CONTROL(watch_event, .process = watch->process, .state = WATCH_STATE__WATCH_ENDED,
                        .has_status = is_known, .status = status));
    release(watch);
}

/* The kernel shows the exit status in /proc only to a reader that could trace the process. */
static bool confine(void) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        ALLOW(pidfd_open), ALLOW_IF(ioctl, 1, GET_EXIT_INFO), ALLOW(epoll_ctl), ALLOW(epoll_wait),
        ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY),
    };
    /* clang-format on */
    return keep_capabilities(1ULL << CAP_SYS_PTRACE) && ALLOW_ONLY_SYSCALLS(RULES);
}

int main(int argc, char **argv) {
    struct rlimit files;
    struct epoll_event events[64];
    program_name = "krg-exit-watch";
    if (argc > 1) die(EXIT_USAGE, "unexpected argument %s: requests are read from standard input", argv[1]);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    const int epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (epoll_ctl(epoll_fd, EPOLL_CTL_ADD, STDIN_FILENO, &(struct epoll_event){.events = EPOLLIN}) != 0)
        die(EXIT_REFUSED, "cannot poll standard input: %m");
    if (!confine()) die(EXIT_REFUSED, "%s", failure());
    for (;;) {
        const int count = epoll_wait(epoll_fd, events, sizeof events / sizeof *events, -1);
        for (int i = 0; i < count; i++)
            if (events[i].data.ptr != NULL) report_exit(events[i].data.ptr);
            else if (!start_watch(epoll_fd)) return 0;
    }
}
