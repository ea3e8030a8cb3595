/* Helpers for long-running programs: daemonizing and raising the descriptor limit. */
#include "base/process/daemon.h"

#include "base/system/errors.h"

#include <fcntl.h>
#include <linux/sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

pid_t fork_with_pid(pid_t preferred_pid) {
    struct clone_args args = {
        .exit_signal = SIGCHLD, .set_tid = (uint64_t)(uintptr_t)&preferred_pid, .set_tid_size = 1};
    pid_t child = preferred_pid > 1 ? (pid_t)syscall(SYS_clone3, &args, sizeof args) : -1;
    return child < 0 ? fork() : child;
}

void daemonize(int kept_fd) {
    daemonize_with_pid(kept_fd, 0);
}

void daemonize_with_pid(int kept_fd, pid_t preferred_pid) {
    pid_t child = fork_with_pid(preferred_pid);
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child > 0) _exit(0);
    detach_daemon(&kept_fd, 1);
}

void detach_daemon(int *kept, size_t count) {
    setsid();
    umask(077);
    int null = open("/dev/null", O_RDWR);
    for (int fd = 0; fd <= 2; fd++)
        if (null >= 0) dup2(null, fd);
    close_all_except(3, kept, count);
    if (chdir("/") != 0) return;
}

void raise_descriptor_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

static int by_number(const void *left, const void *right) {
    return *(const int *)left - *(const int *)right;
}

void close_all_except(int first, int *kept, size_t count) {
    int next = first;
    qsort(kept, count, sizeof *kept, by_number);
    for (size_t i = 0; i < count; i++) {
        if (kept[i] > next) close_range((unsigned)next, (unsigned)kept[i] - 1, 0);
        if (kept[i] >= next) next = kept[i] + 1;
    }
    close_range((unsigned)next, ~0U, 0);
}

void set_process_title(char **arguments, const char *name) {
    char *end = arguments[0];
    for (char **at = arguments; *at != NULL; at++) end = *at + strlen(*at);
    size_t capacity = (size_t)(end - arguments[0]);
    memset(arguments[0], 0, capacity);
    memcpy(arguments[0], name, capacity <= strlen(name) ? capacity : strlen(name));
    prctl(PR_SET_NAME, name);
}
