/*
 * The helper that makes frozen processes name their tracer; see yama.h. A frozen thread cannot make a system
 * call. Like CRIU, the helper therefore stops every thread in the cgroup with ptrace, and thaws the cgroup
 * for the duration of the calls.
 */
#include "migration/criu-worker/yama.h"

#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/errors.h"
#include "migration/criu-worker/freezer.h"
#include "migration/criu/criu-worker.h"
#include "migration/tracing/injected-syscall.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    TIMEOUT_S = 10,           /* as for CRIU's own seize; the helper then restores the tree and fails */
    STUCK_TIMEOUT_MS = 60000, /* for a helper that cannot restore a thread */
    TICK_US = 10000,
    FREEZE_POLL_US = 50,
    PRCTL_32 = 172,
    TRACE_OPTIONS = PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC,
};

/* The user owns /proc/PID/mem and, during a dump, cgroup.freeze. */
static const uint64_t CAPABILITIES = 1 << CAP_SYS_PTRACE | 1 << CAP_DAC_OVERRIDE;

/* clang-format off */
static const struct syscall_rule RULES[] = {
    ALLOW_IF_MASKED(openat, 2, O_CREAT | O_TRUNC, 0), ALLOW(pread64), ALLOW(stat), ALLOW(newfstatat),
    ALLOW(pidfd_open), ALLOW_IF(tgkill, 2, 0), ALLOW(wait4), ALLOW(sendto),
    /* No request attaches to a further thread. */
    ALLOW_IF(ptrace, 0, PTRACE_GETREGS), ALLOW_IF(ptrace, 0, PTRACE_SETREGS),
    ALLOW_IF(ptrace, 0, PTRACE_GETSIGMASK), ALLOW_IF(ptrace, 0, PTRACE_SETSIGMASK),
    ALLOW_IF(ptrace, 0, PTRACE_GETSIGINFO), ALLOW_IF(ptrace, 0, PTRACE_GET_SYSCALL_INFO),
    ALLOW_IF(ptrace, 0, PTRACE_GET_RSEQ_CONFIGURATION), ALLOW_IF(ptrace, 0, PTRACE_PEEKDATA),
    ALLOW_IF(ptrace, 0, PTRACE_SYSCALL), ALLOW_IF(ptrace, 0, PTRACE_INTERRUPT),
    ALLOW_IF(ptrace, 0, PTRACE_DETACH),
};
/* clang-format on */
static struct allowlist allowlist = ALLOWLIST(RULES);

static int helper_socket = -1;
static bool has_yama;
/* Resolved at each use, because the agent may relocate the tree (agent/migration/source/freezer-link.ts). */
static char freezer[PATH_MAX];
static pid_t *stopped_threads;
static size_t stopped_count;

static const char *freezer_file(const char *name) {
    static char path[PATH_MAX + NAME_MAX];
    snprintf(path, sizeof path, "%s/%s", freezer, name);
    return path;
}

/* Seizing does not disturb a thread, and keeps its ID from being reused. stop_thread() notices a failure. */
static bool seize_thread(pid_t tid) {
    ptrace(PTRACE_SEIZE, tid, 0, TRACE_OPTIONS);
    return true;
}

static bool stop_thread(pid_t tid) {
    siginfo_t stop;
    if (ptrace(PTRACE_INTERRUPT, tid, 0, 0) != 0) return fail("cannot trace thread %d", tid);
    /* With WNOWAIT, an intercepted signal is still delivered when the helper exits. */
    if (waitid(P_PID, (id_t)tid, &stop, WSTOPPED | WEXITED | WNOWAIT | __WALL) != 0)
        return fail("thread %d did not stop", tid);
    if (stop.si_code != CLD_TRAPPED) return true; /* killed */
    if (stop.si_status >> 8 != PTRACE_EVENT_STOP) return fail("thread %d is not frozen", tid);
    /* The preflight has not checked the filter of an orphan, which might kill the process for the call. */
    ptrace(PTRACE_SETOPTIONS, tid, 0, TRACE_OPTIONS | PTRACE_O_SUSPEND_SECCOMP);
    pid_t *grown = reallocarray(stopped_threads, stopped_count + 1, sizeof *grown);
    if (grown == NULL) return fail("out of memory");
    stopped_threads = grown;
    stopped_threads[stopped_count++] = tid;
    return true;
}

static bool shares_pid_namespace(const struct process_handle *process) {
    struct stat own, other;
    return (stat("/proc/self/ns/pid", &own) == 0 && fstatat(process->directory, "ns/pid", &other, 0) == 0 &&
            own.st_ino == other.st_ino) ||
           fail("process %d is in another PID namespace", process->ref.pid);
}

/* Yama records the tracer for a whole process, so only the main thread makes the call. */
static bool name_tracer(pid_t tid, uid_t uid, pid_t tracer) {
    const struct injected_syscall call = {SYS_prctl, PRCTL_32, {PR_SET_PTRACER, (unsigned)tracer}};
    struct process_handle process;
    int result = 0;
    if (tgkill(tid, tid, 0) != 0 && errno == ESRCH) return true;
    /* CRIU skips an orphan that is not the user's, and fails for such a process of the tree. */
    if (!open_process(&process, (struct process_ref){tid, read_start_ticks(tid), uid}))
        return clear_failure(), true;
    const bool ok = shares_pid_namespace(&process) && inject_syscall(tid, &call, &result);
    close_process(&process);
    return ok && (result == 0 || (result == -EINVAL && !has_yama) ||
                  fail("process %d cannot name its tracer: %s", tid, strerror(-result)));
}

static bool set_frozen(const char *value) {
    return write_text(freezer_file("cgroup.freeze"), value) == 0 || fail("cannot write cgroup.freeze: %m");
}

/*
 * CRIU ignores a failure to attach while the cgroup is still freezing. Polls, because the kernel delays
 * successive notifications by 10 ms.
 */
static bool await_frozen(void) {
    char events[256];
    while (read_text(freezer_file("cgroup.events"), events, sizeof events) > 0 &&
           strstr(events, "frozen 1") == NULL)
        if (usleep(FREEZE_POLL_US) != 0) return fail("the tree did not freeze again");
    return true;
}

/*
 * Call once the threads are stopped, because only a tracer with CAP_SYS_ADMIN and without a filter may
 * suspend seccomp. Until then, the helper reads nothing but the cgroups' names and thread IDs.
 */
static bool drop_privileges(void) {
    return (keep_capabilities(CAPABILITIES) || fail("cannot drop capabilities: %m")) &&
           install_allowlist(&allowlist);
}

/* The second listing proves that a seized thread is a member, and not a later holder of a member's ID. */
static bool name_tracer_in_cgroup(uid_t uid, pid_t tracer) {
    bool ok = for_each_frozen_thread(freezer, seize_thread) && for_each_frozen_thread(freezer, stop_thread) &&
              drop_privileges() && set_frozen("0");
    for (size_t i = 0; ok && i < stopped_count; i++) ok = name_tracer(stopped_threads[i], uid, tracer);
    ok = set_frozen("1") && ok;
    for (size_t i = 0; i < stopped_count; i++) ptrace(PTRACE_DETACH, stopped_threads[i], 0, 0);
    return ok && await_frozen();
}

static void interrupt_wait(int signal_number) {
    (void)signal_number;
}

/* Waits for the freezer's path, and replies with the reason for a failure, or with an empty string. */
_Noreturn static void run_helper(int socket, int freezer_fd, uid_t uid, pid_t worker) {
    close_all_except(0, (int[]){socket, freezer_fd}, 2);
    /* Both steps precede the freeze. drop_privileges() repeats a step that has failed. */
    keep_capabilities(CAPABILITIES | 1 << CAP_SYS_ADMIN);
    compile_allowlist(&allowlist);
    if (recv(socket, freezer, sizeof freezer - 1, 0) <= 0) _exit(0);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt_wait}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_sec = TIMEOUT_S, .it_interval.tv_usec = TICK_US},
              NULL);
    const char *reply = name_tracer_in_cgroup(uid, worker) ? "" : failure();
    send(socket, reply, strlen(reply) + 1, 0);
    _exit(0);
}

void start_yama_helper(int freezer_fd, uid_t uid) {
    char scope[8];
    int ends[2];
    has_yama = read_text("/proc/sys/kernel/yama/ptrace_scope", scope, sizeof scope) > 0;
    if (!(has_yama && scope[0] == '1') && getenv("KRG_ASSUME_YAMA") == NULL) return;
    const pid_t worker = getpid();
    const pid_t helper = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (helper < 0) die(EXIT_REFUSED, "cannot start the helper for Yama: %m");
    if (helper == 0) run_helper(ends[1], freezer_fd, uid, worker);
    close(ends[1]);
    helper_socket = ends[0];
}

bool permit_tracing(const void *request, size_t size) {
    char reply[256] = "the helper did not reply";
    if (helper_socket < 0 || !read_freeze_cgroup(request, size, freezer, sizeof freezer)) return true;
    if (send(helper_socket, freezer, strlen(freezer), 0) > 0 &&
        poll(&(struct pollfd){.fd = helper_socket, .events = POLLIN}, 1, STUCK_TIMEOUT_MS) == 1)
        recv(helper_socket, reply, sizeof reply - 1, 0);
    return reply[0] == '\0' || fail("cannot let CRIU attach with kernel.yama.ptrace_scope 1: %s", reply);
}
