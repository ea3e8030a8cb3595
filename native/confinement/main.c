/*
 * krg-confinement landlock|all|guest TID...: detects the confinement of a process that /proc does not show.
 * The agent (krgd) runs this helper as root, with thread IDs of one process. `all` also checks that each
 * thread's only seccomp filter is krgrun's. `guest` is like `all`, but skips the oldest filter, which the
 * shim has installed (lib/notify-filter.h). The exit status is an `enum verdict`.
 *
 * krg-confinement cgroup PATH AGENT_PATH: detects BPF programs that apply to a cgroup but not to the agent's.
 *
 * lib/outsider.h describes the check for Landlock.
 */
#include "confinement/cgroup-programs.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/mappings.h"
#include "lib/outsider.h"
#include "lib/proc.h"
#include "lib/seccomp-filter.h"
#include "lib/short-transfers.h"
#include "lib/text-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/audit.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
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
    THREAD_TIMEOUT_S = 5,
    MAX_ATTEMPTS = 20,    /* a signal that arrives during an attempt takes precedence */
    ERESTARTNOHAND = 514, /* the kernel restarts the call, unless a signal handler runs */
    SYSCALL_STOP = SIGTRAP | 0x80,
    SYSCALL_INSTRUCTION = 0x050f,
};

static bool has_timed_out, has_notify_filter;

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

/* Returns the address of a syscall instruction in the vDSO of a stopped thread, or 0. */
static unsigned long find_syscall_instruction(pid_t tid) {
    char path[64], line[4608];
    struct mapping mapping;
    bool is_found = false;
    const char *own_vdso = (const char *)getauxval(AT_SYSINFO_EHDR), *instruction = NULL;
    snprintf(path, sizeof path, "/proc/%d/maps", tid);
    FILE *maps = own_vdso == NULL ? NULL : fopen(path, "re");
    if (maps == NULL) return 0;
    while (!is_found && fgets(line, sizeof line, maps) != NULL)
        is_found = parse_mapping(line, &mapping) && strcmp(mapping.name, "[vdso]") == 0;
    fclose(maps);
    /* The search ends at the first match, which every vDSO has for its fallback to real system calls. */
    for (const char *at = own_vdso; is_found && instruction == NULL; at++)
        if (memcmp(at, "\x0f\x05", 2) == 0) instruction = at;
    if (instruction == NULL) return 0;
    const unsigned long address = mapping.start + (unsigned long)(instruction - own_vdso);
    return (ptrace(PTRACE_PEEKTEXT, tid, address, 0) & 0xffff) == SYSCALL_INSTRUCTION ? address : 0;
}

/*
 * Returns the wait status of the thread's next stop, or -1 if the thread has exited. After the timeout, stops
 * the thread wherever it is, so that its registers can be restored.
 */
static int next_stop(pid_t tid) {
    int status;
    while (waitpid(tid, &status, __WALL) < 0) {
        if (errno != EINTR) return -1;
        has_timed_out = true;
        ptrace(PTRACE_INTERRUPT, tid, 0, 0);
    }
    return WIFSTOPPED(status) ? status : -1;
}

/* Returns the signal that a stop has intercepted and that the thread must still receive, or 0. */
static long intercepted_signal(int status) {
    return status < 0 || status >> 16 != 0 || WSTOPSIG(status) == SYSCALL_STOP ? 0 : WSTOPSIG(status);
}

static bool run_to_syscall_stop(pid_t tid, int *status) {
    *status = ptrace(PTRACE_SYSCALL, tid, 0, 0) == 0 ? next_stop(tid) : -1;
    return *status >= 0 && WSTOPSIG(*status) == SYSCALL_STOP;
}

/*
 * Makes a stopped thread call get_robust_list(2), and restores the thread's registers. `status` receives the
 * last stop. The arguments are set at the entry of the call, because other threads control the code that runs
 * until then.
 */
static enum verdict probe_landlock(pid_t tid, pid_t outsider, int *status) {
    struct user_regs_struct original, call;
    struct __ptrace_syscall_info entry;
    enum verdict verdict = VERDICT_UNKNOWN;
    if (ptrace(PTRACE_GETREGS, tid, 0, &original) != 0) return verdict;
    /* Some calls, such as epoll_wait(2), fail with EINTR merely because of the stop. */
    if ((long)original.orig_rax >= 0 && (long)original.rax == -EINTR)
        original.rax = -(unsigned long)ERESTARTNOHAND;
    continue_short_transfer(tid, &original);
    call = original;
    call.rip = find_syscall_instruction(tid);
    call.orig_rax = ~0UL;
    call.rax = SYS_getpid;
    if (call.rip != 0 && ptrace(PTRACE_SETREGS, tid, 0, &call) == 0 && run_to_syscall_stop(tid, status) &&
        ptrace(PTRACE_GET_SYSCALL_INFO, tid, sizeof entry, &entry) > 0) {
        const bool is_native = entry.arch == AUDIT_ARCH_X86_64;
        call.orig_rax = is_native ? SYS_get_robust_list : ~0UL;
        call.rdi = (unsigned)outsider;
        call.rsi = call.rdx = 0;
        if (ptrace(PTRACE_SETREGS, tid, 0, &call) == 0 && run_to_syscall_stop(tid, status) && is_native &&
            ptrace(PTRACE_GETREGS, tid, 0, &call) == 0)
            verdict = (long)call.rax == -EFAULT ? VERDICT_FREE : VERDICT_LANDLOCK;
    }
    ptrace(PTRACE_SETREGS, tid, 0, &original);
    return verdict;
}

static enum verdict try_thread(pid_t tid, pid_t outsider, bool checks_filter) {
    int status;
    if (ptrace(PTRACE_SEIZE, tid, 0, PTRACE_O_TRACESYSGOOD) != 0)
        return fail("cannot trace it, for example because a debugger does: %m"), VERDICT_UNKNOWN;
    if (ptrace(PTRACE_INTERRUPT, tid, 0, 0) != 0 || waitpid(tid, &status, __WALL) != tid ||
        !WIFSTOPPED(status))
        return fail("it did not stop for the check"), VERDICT_UNKNOWN;
    /*
     * Seccomp is suspended where possible, so that a filter can neither forge the result nor kill the thread.
     * The suspension takes effect at once, so the thread must be stopped, and must make no call of its own.
     */
    ptrace(PTRACE_SETOPTIONS, tid, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_SUSPEND_SECCOMP);
    enum verdict verdict = VERDICT_UNKNOWN;
    if (intercepted_signal(status) == 0) verdict = probe_landlock(tid, outsider, &status);
    if (verdict == VERDICT_FREE && checks_filter && !has_only_krgrun_filter(tid, has_notify_filter))
        verdict = VERDICT_FOREIGN_FILTER;
    ptrace(PTRACE_DETACH, tid, 0, intercepted_signal(status));
    return verdict;
}

static enum verdict inspect_thread(pid_t tid, pid_t outsider, bool checks_filter) {
    enum verdict verdict = VERDICT_UNKNOWN;
    alarm(THREAD_TIMEOUT_S);
    for (int i = 0; i < MAX_ATTEMPTS && verdict == VERDICT_UNKNOWN && *failure() == '\0' && !has_timed_out;
         i++)
        verdict = try_thread(tid, outsider, checks_filter);
    if (verdict == VERDICT_UNKNOWN) fail("it did not complete the check");
    return verdict;
}

static pid_t parse_thread(const char *text) {
    long tid;
    if (!parse_number(text, 1, INT_MAX, &tid)) die(EXIT_USAGE, "%s is not a thread ID", text);
    return (pid_t)tid;
}

int main(int argc, char **argv) {
    program_name = "krg-confinement";
    if (argc == 4 && strcmp(argv[1], "cgroup") == 0)
        return has_added_cgroup_program(argv[2], argv[3], VERDICT_UNKNOWN) ? VERDICT_CGROUP_PROGRAM
                                                                           : VERDICT_FREE;
    has_notify_filter = argc >= 3 && strcmp(argv[1], "guest") == 0;
    if (argc < 3 || (strcmp(argv[1], "landlock") != 0 && strcmp(argv[1], "all") != 0 && !has_notify_filter))
        die(EXIT_USAGE,
            "usage: krg-confinement landlock|all|guest TID... | cgroup PATH AGENT_PATH (internal to krgd)");
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt_wait}, NULL);
    alarm(THREAD_TIMEOUT_S);
    pid_t outer_pid, outsider = create_outsider_for(parse_thread(argv[2]), &outer_pid);
    enum verdict verdict = VERDICT_FREE;
    for (int i = 2; i < argc && verdict == VERDICT_FREE; i++) {
        const pid_t tid = parse_thread(argv[i]);
        verdict = inspect_thread(tid, outsider, strcmp(argv[1], "landlock") != 0);
        if (verdict != VERDICT_UNKNOWN || i == 2 || kill(tid, 0) == 0) continue;
        verdict = VERDICT_FREE; /* a further thread has exited */
        clear_failure();
    }
    waitpid(outer_pid, NULL, 0);
    if (verdict == VERDICT_UNKNOWN) warn("%s", failure());
    return (int)verdict;
}
