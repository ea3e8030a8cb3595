/*
 * krg-exit-watch: reports the exit status of processes that are not children of the agent (krgd), for the
 * job history. Node.js cannot open a pidfd. See docs/design/job-history.md.
 *
 * Each line on standard input is a request, "PID START_TICKS". Standard output carries the replies:
 * - "watching PID START_TICKS", once the exit can no longer be missed.
 * - "ended PID START_TICKS STATUS" with the wait(2) status, or with -1 if the status is unknown.
 * - "missed PID START_TICKS", if the process had already exited or cannot be watched.
 *
 * The program exits at the end of its input.
 */
#include "lib/errors.h"
#include "lib/exit-status.h"
#include "lib/linux-calls.h"
#include "lib/privileges.h"
#include "lib/proc.h"
#include "lib/syscall-filter.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

struct watched_process {
    pid_t pid;
    long long start_ticks;
    int pidfd;
};

static void release(struct watched_process *process) {
    if (process->pidfd >= 0) close(process->pidfd);
    free(process);
}

static void watch(int epoll_fd, const char *request) {
    struct watched_process *process = malloc(sizeof *process);
    if (process == NULL) die(EXIT_REFUSED, "out of memory");
    if (sscanf(request, "%d %lld", &process->pid, &process->start_ticks) != 2)
        die(EXIT_USAGE, "invalid request: expected PID START_TICKS");
    process->pidfd = pidfd_open(process->pid);
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = process};
    const bool is_watched = process->pidfd >= 0 && read_start_ticks(process->pid) == process->start_ticks &&
                            epoll_ctl(epoll_fd, EPOLL_CTL_ADD, process->pidfd, &event) == 0;
    printf("%s %d %lld\n", is_watched ? "watching" : "missed", process->pid, process->start_ticks);
    if (!is_watched) release(process);
}

/* Returns false at the end of the input. */
static bool read_requests(int epoll_fd) {
    static char input[4096];
    static size_t length;
    const ssize_t count = read(STDIN_FILENO, input + length, sizeof input - length);
    if (count <= 0) return false;
    length += (size_t)count;
    char *line = input;
    for (char *end; (end = memchr(line, '\n', length - (size_t)(line - input))) != NULL; line = end + 1) {
        *end = '\0';
        watch(epoll_fd, line);
    }
    length -= (size_t)(line - input);
    memmove(input, line, length);
    return true;
}

static void report_exit(struct watched_process *process) {
    int status;
    if (!read_exit_status(process->pid, process->pidfd, &status)) status = -1;
    printf("ended %d %lld %d\n", process->pid, process->start_ticks, status);
    release(process);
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
    static char output[BUFSIZ];
    struct rlimit files;
    struct epoll_event events[64];
    program_name = "krg-exit-watch";
    if (argc > 1) die(EXIT_USAGE, "unexpected argument %s: requests are read from standard input", argv[1]);
    setvbuf(stdout, output, _IOFBF, sizeof output);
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
            else if (!read_requests(epoll_fd)) return 0;
        fflush(stdout);
    }
}
