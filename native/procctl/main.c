/*
 * krg-procctl: sends signals, changes priorities and limits, and waits for processes on behalf of a user. The
 * agent (krgd) runs this helper as root, and the helper assumes the user's credentials, so that the kernel
 * checks the permissions. All PIDs are in this process's own PID namespace.
 */
#include "lib/errors.h"
#include "lib/exit-status.h"
#include "lib/linux-calls.h"
#include "lib/text-files.h"
#include "procctl/attributes.h"

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/types.h>
#include <unistd.h>

/*
 * Waiting for the exit of a process that is not a child of this process. The wait is abandoned when the agent
 * closes this process's standard output.
 */

/*
 * Returns 1 if `user` may signal the process, 0 if not, and -1 if the process has exited. Switches back to
 * root afterwards, because the kernel reveals the exit status only to privileged readers.
 */
static int may_signal(uid_t user, int pidfd) {
    if (user == 0) return 1;
    if (setresuid(user, user, 0) != 0) return 0;
    bool allowed = syscall(SYS_pidfd_send_signal, pidfd, 0, NULL, 0) == 0;
    int saved_errno = errno;
    if (setresuid(0, 0, 0) != 0) return 0;
    return allowed ? 1 : saved_errno == ESRCH ? -1 : 0;
}

/*
 * Waits for the process to exit, and reports on standard output:
 * - "forbidden", immediately, if `user` may not signal the process.
 * - "waiting", once a pidfd is open and PID reuse can no longer cause confusion.
 * - "ended STATUS" with the wait(2) status, or "ended" if the status is unknown.
 *
 * Returns this program's exit status: 1 if the process does not exist or is forbidden, and otherwise 0.
 */
static int wait_for_exit(uid_t user, pid_t pid) {
    struct pollfd pollfds[] = {{.fd = pidfd_open(pid), .events = POLLIN}, {.fd = STDOUT_FILENO}};
    int status = 0;
    if (pollfds[0].fd < 0) return 1;
    int allowed = may_signal(user, pollfds[0].fd);
    if (allowed <= 0) return allowed < 0 ? 1 : (puts("forbidden"), 1);
    printf("waiting\n");
    fflush(stdout);
    do poll(pollfds, 2, -1);
    while ((pollfds[0].revents & POLLIN) == 0 && pollfds[1].revents == 0);
    if (pollfds[1].revents != 0) return 0;
    if (read_exit_status(pid, pollfds[0].fd, &status)) printf("ended %d\n", status);
    else printf("ended\n");
    return 0;
}

static const char USAGE[] =
    "krg-procctl kill UID GID SENDER SIGNAL PID|-PGID... | renice UID GID process|group|user PRIORITY NUMBER... | wait UID GID PID | set GID PID@START_TICKS/UID CHANGE...";

static long parse_argument(const char *text, long low, long high) {
    long value;
    if (!parse_number(text, low, high, &value))
        die(EXIT_USAGE, "%s: expected a number from %ld to %ld; usage: %s", text, low, high, USAGE);
    return value;
}

/*
 * Drops privileges permanently. The real UID is changed too, because kill(2) checks both the real and the
 * effective UID.
 */
static void become_user(const char *user, const char *group) {
    uid_t uid = (uid_t)parse_argument(user, 0, UINT_MAX - 1);
    gid_t gid = (gid_t)parse_argument(group, 0, UINT_MAX - 1);
    if (uid == 0) return;
    if (setgroups(0, NULL) != 0 || setresgid(gid, gid, gid) != 0 || setresuid(uid, uid, uid) != 0)
        die(EXIT_REFUSED, "cannot switch to user %s: %m", user);
}

/*
 * Signals one process with `sender` as si_pid, or with plain kill(2) if `sender` is 0. The kernel allows
 * setting the sender only for signals in the style of sigqueue(3), and never for a process group.
 */
static int signal_process(pid_t pid, int signal_number, pid_t sender) {
    siginfo_t info;
    memset(&info, 0, sizeof info);
    info.si_signo = signal_number;
    info.si_code = SI_QUEUE;
    info.si_pid = sender;
    info.si_uid = getuid();
    if (sender <= 0 || sender == getpid() || signal_number == 0) return kill(pid, signal_number);
    return syscall(SYS_rt_sigqueueinfo, pid, signal_number, &info) == 0 ? 0 : -1;
}

/* Process group 1 cannot be signaled, because kill(2) interprets -1 as all processes. */
static int signal_group(pid_t group, int signal_number) {
    if (group > 1) return kill(-group, signal_number);
    errno = EPERM;
    return -1;
}

static void signal_targets(char **targets, int signal_number, pid_t sender) {
    for (; *targets != NULL; targets++) {
        bool is_group = **targets == '-';
        pid_t pid = (pid_t)parse_argument(*targets + (is_group ? 1 : 0), 1, INT_MAX);
        int result = is_group ? signal_group(pid, signal_number) : signal_process(pid, signal_number, sender);
        printf("%d 0\n", result == 0 ? 0 : errno);
    }
}

static void run_kill(char **args) {
    pid_t sender = (pid_t)parse_argument(args[2], 0, INT_MAX);
    int signal_number = (int)parse_argument(args[3], 0, 64);
    become_user(args[0], args[1]);
    signal_targets(args + 4, signal_number, sender);
}

static void run_renice(char **args) {
    int which = strcmp(args[2], "process") == 0 ? PRIO_PROCESS
                : strcmp(args[2], "group") == 0 ? PRIO_PGRP
                                                : PRIO_USER;
    bool is_negative = *args[3] == '-';
    int priority = (int)parse_argument(args[3] + (is_negative ? 1 : 0), 0, 1000) * (is_negative ? -1 : 1);
    become_user(args[0], args[1]);
    for (char **target = args + 4; *target != NULL; target++) {
        id_t id = (id_t)parse_argument(*target, 0, INT_MAX);
        errno = 0;
        int old_priority = getpriority(which, id);
        int error = errno;
        if (error == 0 && setpriority(which, id, priority) != 0) error = errno;
        printf("%d %d\n", error, old_priority);
    }
}

int main(int argc, char **argv) {
    program_name = "krg-procctl";
    if (argc == 5 && strcmp(argv[1], "wait") == 0)
        return wait_for_exit((uid_t)parse_argument(argv[2], 0, UINT_MAX - 1),
                             (pid_t)parse_argument(argv[4], 1, INT_MAX));
    struct process_ref ref;
    if (argc >= 4 && strcmp(argv[1], "set") == 0 && parse_process_ref(atoi(argv[3]), argv[3], &ref))
        return set_attributes(ref, (gid_t)parse_argument(argv[2], 0, UINT_MAX - 1), argv + 4);
    if (argc < 7) die(EXIT_USAGE, "%s", USAGE);
    if (strcmp(argv[1], "kill") == 0) run_kill(argv + 2);
    else if (strcmp(argv[1], "renice") == 0) run_renice(argv + 2);
    else die(EXIT_USAGE, "%s", USAGE);
    return 0;
}
