/* Helpers for long-running programs: daemonizing and raising the descriptor limit. */
#include "lib/daemon.h"

#include "lib/errors.h"

#include <fcntl.h>
#include <linux/sched.h>
#include <signal.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static pid_t fork_with_pid(pid_t preferred_pid) {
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
    setsid();
    umask(077);
    int null = open("/dev/null", O_RDWR);
    for (int fd = 0; fd <= 2; fd++)
        if (null >= 0) dup2(null, fd);
    for (int fd = 3; fd < kept_fd; fd++) close(fd);
    syscall(SYS_close_range, kept_fd + 1, ~0U, 0);
    if (chdir("/") != 0) return;
}

void raise_descriptor_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

void close_all_except(const int *kept, int count) {
    for (int first = 0;;) {
        int next = -1;
        for (int i = 0; i < count; i++)
            if (kept[i] >= first && (next < 0 || kept[i] < next)) next = kept[i];
        if (next != first) syscall(SYS_close_range, first, next < 0 ? ~0U : (unsigned)next - 1, 0);
        if (next < 0) return;
        first = next + 1;
    }
}
