/*
 * krg-procctl: sends signals, changes priorities and limits, and waits for processes on behalf of a user. The
 * agent (krgd) runs this helper as root, and the helper assumes the user's credentials, so that the kernel
 * checks the permissions. All PIDs are in this process's own PID namespace.
 *
 *   krg-procctl kill           answers a SignalRequest
 *   krg-procctl renice         answers a PriorityRequest
 *   krg-procctl set            answers an AttributeRequest
 *   krg-procctl wait UID PID   reports WaitEvents; the arguments let ps show what a long wait is for
 */
#include "base/agent/control.h"
#include "base/files/text-files.h"
#include "base/process/exit-status.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "services/procctl/attributes.h"

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/types.h>
#include <unistd.h>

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
 * Waits for the exit of a process that is not a child of this process, and reports WaitEvents. The wait is
 * abandoned when the agent closes this process's standard output.
 *
 * Returns this program's exit status: 1 if the process does not exist or is forbidden, and otherwise 0.
 */
static int wait_for_exit(uid_t user, pid_t pid) {
    struct pollfd pollfds[] = {{.fd = pidfd_open(pid), .events = POLLIN}, {.fd = STDOUT_FILENO}};
    int status = 0;
    if (pollfds[0].fd < 0) return 1;
    int allowed = may_signal(user, pollfds[0].fd);
    if (allowed < 0) return 1;
    write_reply(
        CONTROL(wait_event, .state = allowed ? WAIT_STATE__WAIT_STARTED : WAIT_STATE__WAIT_FORBIDDEN));
    if (!allowed) return 1;
    do poll(pollfds, 2, -1);
    while ((pollfds[0].revents & POLLIN) == 0 && pollfds[1].revents == 0);
    if (pollfds[1].revents != 0) return 0;
    const bool is_known = read_exit_status(pid, pollfds[0].fd, &status);
    write_reply(
        CONTROL(wait_event, .state = WAIT_STATE__WAIT_ENDED, .has_status = is_known, .status = status));
    return 0;
}

/* setresuid(2) and setresgid(2) would ignore the ID -1, and leave this process with root's ID. */
static void require_ids(uid_t uid, gid_t gid) {
    if (uid == (uid_t)-1 || gid == (gid_t)-1) die(EXIT_USAGE, "-1 is not a user or group ID");
}

/*
 * Drops privileges permanently. The real UID is changed too, because kill(2) checks both the real and the
 * effective UID.
 */
static void become_user(uid_t uid, gid_t gid) {
    require_ids(uid, gid);
    if (uid == 0) return;
    if (setgroups(0, NULL) != 0 || setresgid(gid, gid, gid) != 0 || setresuid(uid, uid, uid) != 0)
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
}

/* Returns `count` results without an error. */
static TargetResults new_results(size_t count) {
    TargetResult *results = calloc(count + 1, sizeof *results),
                 **pointers = calloc(count + 1, sizeof *pointers);
    if (results == NULL || pointers == NULL) die(EXIT_REFUSED, "out of memory");
    for (size_t i = 0; i < count; i++) target_result__init(pointers[i] = &results[i]);
    return *CONTROL(target_results, .n_results = count, .results = pointers);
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

static TargetResults send_signals(const SignalRequest *request) {
    const int number = (int)request->signal;
    if (request->signal > 64 || request->kind > TARGET_KIND__TARGET_GROUP)
        die(EXIT_USAGE, "invalid signal or kind of target");
    const TargetResults reply = new_results(request->n_ids);
    become_user(request->uid, request->gid);
    for (size_t i = 0; i < request->n_ids; i++) {
        const pid_t id = request->ids[i];
        if (id < 1) die(EXIT_USAGE, "%d is not the ID of a process or group", id);
        const int result = request->kind == TARGET_KIND__TARGET_GROUP
                               ? signal_group(id, number)
                               : signal_process(id, number, request->sender);
        if (result != 0) reply.results[i]->error = errno;
    }
    return reply;
}

static TargetResults set_priorities(const PriorityRequest *request) {
    const int which = request->kind == TARGET_KIND__TARGET_PROCESS ? PRIO_PROCESS
                      : request->kind == TARGET_KIND__TARGET_GROUP ? PRIO_PGRP
                                                                   : PRIO_USER;
    const TargetResults reply = new_results(request->n_ids);
    become_user(request->uid, request->gid);
    for (size_t i = 0; i < request->n_ids; i++) {
        TargetResult *result = reply.results[i];
        errno = 0;
        result->has_old_nice = true;
        result->old_nice = getpriority(which, request->ids[i]);
        if (errno != 0 || setpriority(which, request->ids[i], request->nice) != 0) result->error = errno;
    }
    return reply;
}

static TargetResults change_guest(const AttributeRequest *request) {
    const TargetResults reply = new_results(request->n_changes);
    require_ids(request->process->uid, request->gid);
    set_attributes(request, reply.results);
    return reply;
}

int main(int argc, char **argv) {
    TargetResults reply;
    long uid, pid;
    program_name = "krg-procctl";
    const char *subcommand = argc == 2 ? argv[1] : "";
    if (argc == 4 && strcmp(argv[1], "wait") == 0 && parse_number(argv[2], 0, UINT_MAX - 1, &uid) &&
        parse_number(argv[3], 1, INT_MAX, &pid))
        return wait_for_exit((uid_t)uid, (pid_t)pid);
    if (strcmp(subcommand, "kill") == 0) reply = send_signals(READ_REQUEST(signal_request));
    else if (strcmp(subcommand, "renice") == 0) reply = set_priorities(READ_REQUEST(priority_request));
    else if (strcmp(subcommand, "set") == 0) reply = change_guest(READ_REQUEST(attribute_request));
    else
        die(EXIT_USAGE,
            "usage: krg-procctl kill | renice | set | wait UID PID; this program is internal to krgd");
    write_reply(&reply);
    return 0;
}
