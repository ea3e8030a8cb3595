/*
 * Part of krg-skip.so and krg-ctty.so, which are preloaded into CRIU. CRIU blocks all signals of a thread
 * that runs the parasite or the restorer, but SIGSTOP and SIGCONT still cause ptrace stops. CRIU treats such
 * a stop as fatal, and may exit with the parasite still in the process. These wrappers resume the thread
 * instead of reporting the stop.
 */
#include "migration/preload/job-control.h"

#include "migration/preload/injected-calls.h"

volatile bool hides_job_control;
static volatile long last_request, last_tid;

void note_ptrace_request(long request, long tid) {
    if (request != PTRACE_CONT && request != PTRACE_SYSCALL && request != PTRACE_INTERRUPT) return;
    last_request = request;
    last_tid = tid;
}

/*
 * CRIU stops the restored process with the last signal that it has consumed. A SIGTSTP that was pending in a
 * stopped process would run a handler instead, so it is renamed. The next SIGCONT would have discarded that
 * signal.
 */
static void rename_redundant_tstp(long tid) {
    siginfo_t stop = {0};
    preload_syscall(SYS_ptrace, PTRACE_GETSIGINFO, tid, 0, (long)&stop);
    if (stop.si_signo != SIGTSTP || stop.si_code >> 8 == PTRACE_EVENT_STOP) return;
    stop.si_signo = SIGSTOP;
    preload_syscall(SYS_ptrace, PTRACE_SETSIGINFO, tid, 0, (long)&stop);
}

long run_to_stop_signal(long tid) {
    /* A SIGCONT may have replaced the stop signal by now, and must then cause the stop that CRIU waits for.
     */
    const unsigned long others = ~(1UL << (SIGTSTP - 1) | 1UL << (SIGCONT - 1));
    unsigned long mask = 0;
    siginfo_t stop = {0};
    preload_syscall(SYS_ptrace, PTRACE_GETSIGINFO, tid, 0, (long)&stop);
    const bool is_stopped = stop.si_signo != SIGTRAP && stop.si_signo != SIGCONT;
    long error = preload_syscall(SYS_ptrace, PTRACE_GETSIGMASK, tid, sizeof mask, (long)&mask);
    if (error != 0) return error;
    error = preload_syscall(SYS_ptrace, PTRACE_SETSIGMASK, tid, sizeof others, (long)&others);
    if (error == 0) error = preload_syscall(SYS_ptrace, PTRACE_CONT, tid, 0, 0);
    if (error == 0) error = preload_syscall(SYS_waitid, P_PID, tid, (long)&stop, WEXITED | WNOWAIT | __WALL);
    if (error == 0 && is_stopped) rename_redundant_tstp(tid);
    return preload_syscall(SYS_ptrace, PTRACE_SETSIGMASK, tid, sizeof mask, (long)&mask) ?: error;
}

static bool hide_stop(long tid, int status) {
    const long request = tid == last_tid ? last_request : PTRACE_CONT;
    if (!hides_job_control) return false;
    if (request != PTRACE_INTERRUPT) return resume_job_control_stop(request, tid, status);
    /* The delivery of a SIGSTOP may have used up the interruption, and a SIGCONT may cancel that SIGSTOP. */
    return is_sigstop_delivery(status) && preload_syscall(SYS_ptrace, PTRACE_INTERRUPT, tid, 0, 0) == 0 &&
           resume_job_control_stop(PTRACE_CONT, tid, status);
}

__attribute__((visibility("default"))) pid_t wait4(pid_t pid, int *status, int options,
                                                   struct rusage *usage) {
    int reported = 0;
    long tid;
    do tid = preload_syscall(SYS_wait4, pid, (long)&reported, options, (long)usage);
    while (tid > 0 && hide_stop(tid, reported));
    if (tid > 0 && status != NULL) *status = reported;
    return (pid_t)preload_set_errno(tid);
}

__attribute__((visibility("default"))) pid_t waitpid(pid_t pid, int *status, int options) {
    return wait4(pid, status, options, NULL);
}
