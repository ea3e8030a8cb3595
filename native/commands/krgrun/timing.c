/*
 * krgrun --time. Like time(1), krgrun stays the parent of the command. wait4(2) sees only this node, so the
 * totals of all nodes come from the agent (agent/scheduling/history/job-accounting.ts).
 */
#include "commands/krgrun/krgrun.h"

#include "base/system/clock.h"
#include "base/system/errors.h"

#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static const int FORWARDED_SIGNALS[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

/* Leaves the child a zombie, so that the agent can read the exit status on any kernel. */
static void await_exit(pid_t child, const sigset_t *signals) {
    for (;;) {
        siginfo_t info = {.si_pid = 0};
        if (waitid(P_PID, (id_t)child, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0) return;
        /* A terminal signals the whole process group, which includes the child. */
        if (sigwaitinfo(signals, &info) > 0 && info.si_signo != SIGCHLD && info.si_code != SI_KERNEL)
            kill(child, info.si_signo);
    }
}

/* Returns NULL if the agent is absent or has not accounted for the command. */
static const RunTotals *fetch_totals(void) {
    struct frame reply;
    const int agent = open_agent_client();
    const bool has_totals =
        agent >= 0 && call_agent(agent, FRAME_RUN_TIMES, NULL, &reply) && reply.type == FRAME_RUN_TOTALS;
    return has_totals ? UNPACK(run_totals, &reply) : NULL;
}

static double seconds_of(struct timeval time) {
    return (double)time.tv_sec + (double)time.tv_usec / 1e6;
}

static void print_totals(long long real_ms, const RunTotals *totals, const struct rusage *own) {
    fprintf(stderr, "real  %.2f s\n", (double)real_ms / 1e3);
    if (totals == NULL) {
        fprintf(stderr, "user  at least %.2f s\nsys   at least %.2f s\n", seconds_of(own->ru_utime),
                seconds_of(own->ru_stime));
        fprintf(stderr, "peak  unknown\nnodes unknown\n");
        return;
    }
    const char *bound = totals->is_partial ? "at least " : "";
    const uint64_t own_bytes = totals->is_local ? (uint64_t)own->ru_maxrss << 10 : 0;
    const uint64_t peak_bytes = totals->peak_bytes > own_bytes ? totals->peak_bytes : own_bytes;
    fprintf(stderr, "wait  %.2f s\nuser  %s%.2f s\nsys   %s%.2f s\n", (double)totals->wait_ms / 1e3, bound,
            (double)totals->user_ms / 1e3, bound, (double)totals->system_ms / 1e3);
    if (peak_bytes == 0) fprintf(stderr, "peak  unknown\n");
    else fprintf(stderr, "peak  %.1f MiB\n", (double)peak_bytes / (1 << 20));
    fprintf(stderr, "nodes %s\n", totals->nodes);
}

/* A shell stops a script after Ctrl-C only if the child has died of the signal. */
_Noreturn static void exit_like(int status) {
    if (WIFSIGNALED(status)) {
        prctl(PR_SET_DUMPABLE, 0);
        signal(WTERMSIG(status), SIG_DFL);
        change_signal_mask(1ULL << (WTERMSIG(status) - 1), SIG_UNBLOCK);
        kill(getpid(), WTERMSIG(status));
    }
    _exit(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
}

void continue_in_timed_child(void) {
    sigset_t signals, original_mask;
    struct sigaction original_action;
    struct rusage own = {.ru_maxrss = 0};
    int status;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    for (size_t i = 0; i < sizeof FORWARDED_SIGNALS / sizeof *FORWARDED_SIGNALS; i++)
        sigaddset(&signals, FORWARDED_SIGNALS[i]);
    sigprocmask(SIG_BLOCK, &signals, &original_mask);
    /* The kernel discards the status of a child while SIGCHLD is ignored. */
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, &original_action);
    const long long start_ms = now_ms();
    const pid_t child = fork();
    if (child < 0) die(EXIT_REFUSED, "--time: cannot fork: %m");
    if (child == 0) {
        sigaction(SIGCHLD, &original_action, NULL);
        sigprocmask(SIG_SETMASK, &original_mask, NULL);
        return;
    }
    close(STDIN_FILENO);
    close(STDOUT_FILENO);
    await_exit(child, &signals);
    const long long real_ms = now_ms() - start_ms;
    const RunTotals *totals = fetch_totals();
    if (wait4(child, &status, 0, &own) != child) die(EXIT_REFUSED, "--time: cannot wait for the command: %m");
    signal(SIGPIPE, SIG_IGN);
    print_totals(real_ms, totals, &own);
    exit_like(status);
}
