/*
 * krg-confinement landlock|all|guest PID@START_TICKS/UID TID...: detects the confinement of a process that
 * /proc does not show. The agent (krgd) runs this helper as root, with thread IDs of that process. `all` also
 * checks that each thread's only seccomp filter is krgrun's. `guest` is like `all`, but skips the oldest
 * filter, which the shim has installed (guests/common/notify-filter.h). The exit status is an `enum verdict`.
 *
 * krg-confinement filter|guest-filter PID@START_TICKS/UID TID...: checks only the seccomp filters, and so
 * also works on the threads of a whole frozen tree.
 *
 * krg-confinement cgroup PATH AGENT_PATH: detects BPF programs that apply to a cgroup but not to the agent's.
 *
 * migration/tracing/outsider.h describes the check for Landlock.
 */
#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/seccomp-filter.h"
#include "migration/confinement/cgroup-programs.h"
#include "migration/tracing/injected-syscall.h"
#include "migration/tracing/outsider.h"
#include "migration/tracing/short-transfers.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/user.h>
#include <sys/wait.h>

/* Must match agent/platform/native/confinement-probe.ts. VERDICT_UNKNOWN comes with a message. */
enum verdict {
    VERDICT_FREE = 0,
    VERDICT_UNKNOWN = 1,
    VERDICT_LANDLOCK = 3,
    VERDICT_FOREIGN_FILTER = 4,
    VERDICT_CGROUP_PROGRAM = 5,
};

enum {
    FIRST_THREAD = 3, /* in argv */
    THREAD_TIMEOUT_S = 5,
    MAX_ATTEMPTS = 20,    /* a signal that arrives before the stop takes precedence */
    ERESTARTNOHAND = 514, /* the kernel restarts the call, unless a signal handler runs */
    GET_ROBUST_LIST_32 = 312,
};

static const struct scope {
    const char *name;
    bool checks_landlock, checks_filter, has_notify_filter;
} SCOPES[] = {
    {"landlock", true, false, false}, {"all", true, true, false},          {"guest", true, true, true},
    {"filter", false, true, false},   {"guest-filter", false, true, true},
};

static struct process_ref process;

static void interrupt_wait(int signal_number) {
    (void)signal_number;
}

static const char *status_field(pid_t tid, const char *name) {
    static char text[1 << 20]; /* the list of groups can be long */
    const char *field = read_proc(tid, "status", text, sizeof text) > 0 ? strstr(text, name) : NULL;
    if (field == NULL) die(VERDICT_UNKNOWN, "the process has exited");
    return field + strlen(name);
}

/* Creates the outsider for a thread, and returns the outsider's PID in the thread's PID namespace. */
static pid_t create_outsider_for(pid_t tid, pid_t *outer_pid) {
    const uid_t uid = (uid_t)strtoul(status_field(tid, "\nUid:"), NULL, 10);
    const gid_t gid = (gid_t)strtoul(status_field(tid, "\nGid:"), NULL, 10);
    const uint64_t capabilities = strtoull(status_field(tid, "\nCapPrm:"), NULL, 16);
    char path[64], *next;
    snprintf(path, sizeof path, "/proc/%d/ns/pid", tid);
    if (setns(open(path, O_RDONLY | O_CLOEXEC), CLONE_NEWPID) != 0)
        die(VERDICT_UNKNOWN, "cannot start a process in its PID namespace: %m");
    if ((*outer_pid = create_outsider(uid, gid, capabilities)) < 0) die(VERDICT_UNKNOWN, "%s", failure());
    long pid = strtol(status_field(*outer_pid, "\nNSpid:"), &next, 10);
    while (*next == '\t') pid = strtol(next, &next, 10);
    return (pid_t)pid;
}

/* Makes a stopped thread call get_robust_list(2) for the outsider. */
static enum verdict probe_landlock(pid_t tid, pid_t outsider) {
    const struct injected_syscall call = {SYS_get_robust_list, GET_ROBUST_LIST_32, {(unsigned)outsider}};
    struct user_regs_struct registers;
    int result;
    if (ptrace(PTRACE_GETREGS, tid, 0, &registers) != 0) return VERDICT_UNKNOWN;
    /* Some calls, such as epoll_wait(2), fail with EINTR merely because of the stop. */
    if ((long)registers.orig_rax >= 0 && (long)registers.rax == -EINTR)
        registers.rax = -(unsigned long)ERESTARTNOHAND;
    continue_short_transfer(tid, &registers);
    if (ptrace(PTRACE_SETREGS, tid, 0, &registers) != 0 || !inject_syscall(tid, &call, &result))
        return VERDICT_UNKNOWN;
    return result == -EFAULT ? VERDICT_FREE : VERDICT_LANDLOCK;
}

static enum verdict try_thread(pid_t tid, pid_t outsider, const struct scope *scope) {
    int status;
    if (ptrace(PTRACE_SEIZE, tid, 0, PTRACE_O_TRACESYSGOOD) != 0)
        return fail("cannot trace it, for example because a debugger does: %m"), VERDICT_UNKNOWN;
    /* The user can delay the checks of earlier threads, and pass this thread's ID to another user's thread.
     */
    if (scope->checks_landlock && (syscall(SYS_tgkill, process.pid, tid, 0) != 0 ||
                                   read_start_ticks(process.pid) != process.start_ticks))
        die(VERDICT_UNKNOWN, "the process or one of its threads has exited");
    if (ptrace(PTRACE_INTERRUPT, tid, 0, 0) != 0 || waitpid(tid, &status, __WALL) != tid ||
        !WIFSTOPPED(status))
        return fail("it did not stop for the check"), VERDICT_UNKNOWN;
    /*
     * Seccomp is suspended where possible, so that a filter can neither forge the result nor kill the thread.
     * The suspension takes effect at once, so the thread must be stopped, and must make no call of its own.
     */
    ptrace(PTRACE_SETOPTIONS, tid, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_SUSPEND_SECCOMP);
    const long intercepted_signal = status >> 16 == 0 ? WSTOPSIG(status) : 0;
    enum verdict verdict = intercepted_signal == 0 ? VERDICT_FREE : VERDICT_UNKNOWN;
    if (verdict == VERDICT_FREE && scope->checks_landlock) verdict = probe_landlock(tid, outsider);
    if (verdict == VERDICT_FREE && scope->checks_filter &&
        !has_only_krgrun_filter(tid, scope->has_notify_filter))
        verdict = VERDICT_FOREIGN_FILTER;
    ptrace(PTRACE_DETACH, tid, 0, intercepted_signal);
    return verdict;
}

static enum verdict inspect_thread(pid_t tid, pid_t outsider, const struct scope *scope) {
    enum verdict verdict = VERDICT_UNKNOWN;
    alarm(THREAD_TIMEOUT_S);
    for (int i = 0; i < MAX_ATTEMPTS && verdict == VERDICT_UNKNOWN && *failure() == '\0'; i++)
        verdict = try_thread(tid, outsider, scope);
    if (verdict == VERDICT_UNKNOWN) fail("it did not complete the check");
    return verdict;
}

static pid_t parse_thread(const char *text) {
    long tid;
    if (!parse_number(text, 1, INT_MAX, &tid)) die(EXIT_USAGE, "%s is not a thread ID", text);
    return (pid_t)tid;
}

static const struct scope *find_scope(const char *name) {
    for (size_t i = 0; i < sizeof SCOPES / sizeof *SCOPES; i++)
        if (strcmp(name, SCOPES[i].name) == 0) return &SCOPES[i];
    return NULL;
}

int main(int argc, char **argv) {
    program_name = "krg-confinement";
    if (argc == 4 && strcmp(argv[1], "cgroup") == 0)
        return has_added_cgroup_program(argv[2], argv[3], VERDICT_UNKNOWN) ? VERDICT_CGROUP_PROGRAM
                                                                           : VERDICT_FREE;
    const struct scope *scope = argc > FIRST_THREAD ? find_scope(argv[1]) : NULL;
    if (scope == NULL || !parse_process_ref(atoi(argv[2]), argv[2], &process))
        die(EXIT_USAGE,
            "usage: krg-confinement SCOPE PROCESS TID... | cgroup PATH AGENT_PATH (internal to krgd)");
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt_wait}, NULL);
    alarm(THREAD_TIMEOUT_S);
    pid_t outer_pid = 0;
    const pid_t outsider =
        scope->checks_landlock ? create_outsider_for(parse_thread(argv[FIRST_THREAD]), &outer_pid) : 0;
    enum verdict verdict = VERDICT_FREE;
    for (int i = FIRST_THREAD; i < argc && verdict == VERDICT_FREE; i++) {
        const pid_t tid = parse_thread(argv[i]);
        verdict = inspect_thread(tid, outsider, scope);
        if (verdict != VERDICT_UNKNOWN || i == FIRST_THREAD || kill(tid, 0) == 0) continue;
        verdict = VERDICT_FREE; /* a further thread has exited */
        clear_failure();
    }
    if (outer_pid > 0) waitpid(outer_pid, NULL, 0);
    if (verdict == VERDICT_UNKNOWN) warn("%s", failure());
    return (int)verdict;
}
