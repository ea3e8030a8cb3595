/*
 * krg-resume-wait: makes the threads of a frozen process restart their interrupted waits. The agent runs this
 * program on the source node when it rolls back a migration, because CRIU's dump leaves some blocking system
 * calls about to return EINTR.
 *
 *   krg-resume-wait PID@START_TICKS/UID < LINES
 *   krg-resume-wait PID@START_TICKS/UID --held
 *   krg-resume-wait PID@START_TICKS/UID --cut [TID:WAITED_MS]...
 *
 * Each line is "TID CALL NEWCALL ARG1 ARG2 ARG3 ARG4", in decimal. If thread TID is about to return EINTR
 * from system call CALL, the thread will instead execute NEWCALL with the given arguments. Other threads are
 * not changed, and the process stays frozen.
 *
 * The agent uses the options just after a freeze. With --held, each thread that is about to return EREMOTE
 * repeats its call instead, and is printed. homefs ends the calls that it holds with that error
 * (homefs/remote/held-calls.h). With --cut, each thread continues a transfer that is about to return a short
 * count (lib/short-transfers.h), or a wait with a timeout in memory (lib/timed-waits.h). WAITED_MS is 0 for a
 * thread that is not listed.
 *
 * Exits with status 124 if a thread has not stopped in time.
 */
#include "lib/errors.h"
#include "lib/short-transfers.h"
#include "lib/timed-waits.h"
#include "lib/traced-process.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/*
 * The kernel-internal return code that restarts an interrupted system call, unless a signal handler runs
 * first.
 */
static const long long ERESTARTNOHAND_ = 514;
/* The code that restarts the call in any case. */
static const long long ERESTARTNOINTR_ = 513;
static const unsigned TIMEOUT_S = 5;
static const int EXIT_TIMED_OUT = 124; /* as in timeout(1) */

static volatile sig_atomic_t has_timed_out;

struct wait_request {
    int tid;
    unsigned long long interrupted_syscall, restart_syscall, args[4];
};

/* Also interrupts waitpid(2). */
static void on_alarm(int number) {
    (void)number;
    has_timed_out = true;
}

static void apply_request(const struct wait_request *request, struct tracee *tracee) {
    for (int i = 0; i < tracee->count; i++) {
        struct user_regs_struct *registers = &tracee->threads[i].registers;
        if (tracee->threads[i].tid != request->tid || registers->orig_rax != request->interrupted_syscall ||
            (long long)registers->rax != -EINTR)
            continue;
        registers->rax = (unsigned long long)-ERESTARTNOHAND_;
        registers->orig_rax = request->restart_syscall;
        registers->rdi = request->args[0];
        registers->rsi = request->args[1];
        registers->rdx = request->args[2];
        registers->r10 = request->args[3];
    }
}

static void read_requests(struct tracee *tracee) {
    struct wait_request request;
    while (scanf("%d %llu %llu %llu %llu %llu %llu", &request.tid, &request.interrupted_syscall,
                 &request.restart_syscall, &request.args[0], &request.args[1], &request.args[2],
                 &request.args[3]) == 7)
        apply_request(&request, tracee);
}

static void restart_held_calls(struct tracee *tracee) {
    for (int i = 0; i < tracee->count; i++) {
        struct user_regs_struct *registers = &tracee->threads[i].registers;
        if ((long long)registers->orig_rax < 0 || (long long)registers->rax != -EREMOTE) continue;
        registers->rax = (unsigned long long)-ERESTARTNOINTR_;
        printf("%d\n", tracee->threads[i].tid);
    }
}

/* `times` is a NULL-terminated list of "TID:WAITED_MS". */
static long waited_ms_of(pid_t tid, char *const *times) {
    int listed_tid;
    long waited_ms;
    for (; *times != NULL; times++)
        if (sscanf(*times, "%d:%ld", &listed_tid, &waited_ms) == 2 && listed_tid == tid && waited_ms > 0)
            return waited_ms;
    return 0;
}

static void continue_cut_calls(struct tracee *tracee, char *const *times) {
    for (struct thread *thread = tracee->threads; thread < tracee->threads + tracee->count; thread++) {
        continue_short_transfer(thread->tid, &thread->registers);
        continue_timed_wait(thread->tid, &thread->registers, waited_ms_of(thread->tid, times));
    }
}

int main(int argc, char **argv) {
    struct sigaction alarm_action = {.sa_handler = on_alarm};
    struct tracee tracee;
    struct process_ref ref;
    program_name = "krg-resume-wait";
    bool is_held = argc == 3 && strcmp(argv[2], "--held") == 0;
    bool is_cut = argc >= 3 && strcmp(argv[2], "--cut") == 0;
    if ((argc != 2 && !is_held && !is_cut) || !parse_process_ref(atoi(argv[1]), argv[1], &ref))
        die(EXIT_USAGE, "usage: krg-resume-wait PID@START_TICKS/UID {--held | --cut [TID:MS]... | < LINES}");
    sigaction(SIGALRM, &alarm_action, NULL);
    alarm(TIMEOUT_S);
    bool ok = seize_verified(&tracee, ref);
    if (ok && is_cut) continue_cut_calls(&tracee, argv + 3);
    else if (ok) (is_held ? restart_held_calls : read_requests)(&tracee);
    ok = restore_threads(&tracee) && ok;
    detach_all(&tracee);
    if (!ok) die(has_timed_out ? EXIT_TIMED_OUT : EXIT_REFUSED, "%s", failure());
    return 0;
}
