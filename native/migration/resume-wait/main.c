/*
 * krg-resume-wait: makes the threads of a frozen process restart their interrupted waits. The agent runs this
 * program on the source node just after a freeze, which cuts some system calls short. The agent also runs the
 * program when it rolls back a migration, because CRIU's dump leaves some calls about to return EINTR.
 *
 * Answers CallRepairs with CallRepairsDone. The process stays frozen. Exits with status 124 if a thread has
 * not stopped in time.
 */
#include "base/agent/control.h"
#include "base/system/errors.h"
#include "migration/tracing/short-transfers.h"
#include "migration/tracing/timed-waits.h"
#include "migration/tracing/traced-process.h"

#include <errno.h>
#include <signal.h>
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

/* Also interrupts waitpid(2). */
static void on_alarm(int number) {
    (void)number;
    has_timed_out = true;
}

static void reissue_call(const ReissuedCall *call, struct tracee *tracee) {
    for (int i = 0; i < tracee->count; i++) {
        struct user_regs_struct *registers = &tracee->threads[i].registers;
        if (tracee->threads[i].tid != call->tid ||
            (long long)registers->orig_rax != call->interrupted_syscall ||
            (long long)registers->rax != -EINTR)
            continue;
        registers->rax = (unsigned long long)-ERESTARTNOHAND_;
        registers->orig_rax = (unsigned long long)call->new_syscall;
        registers->rdi = from_bits64(call->arguments[0]);
        registers->rsi = from_bits64(call->arguments[1]);
        registers->rdx = from_bits64(call->arguments[2]);
        registers->r10 = from_bits64(call->arguments[3]);
    }
}

/* Returns whether a thread had such a call. */
static bool restart_held_calls(struct tracee *tracee) {
    bool is_found = false;
    for (int i = 0; i < tracee->count; i++) {
        struct user_regs_struct *registers = &tracee->threads[i].registers;
        if ((long long)registers->orig_rax < 0 || (long long)registers->rax != -EREMOTE) continue;
        registers->rax = (unsigned long long)-ERESTARTNOINTR_;
        is_found = true;
    }
    return is_found;
}

static long waited_ms_of(pid_t tid, const CallRepairs *repairs) {
    for (size_t i = 0; i < repairs->n_waited_times; i++)
        if (repairs->waited_times[i]->tid == tid && repairs->waited_times[i]->waited_ms > 0)
            return repairs->waited_times[i]->waited_ms;
    return 0;
}

static void continue_cut_calls(struct tracee *tracee, const CallRepairs *repairs) {
    for (struct thread *thread = tracee->threads; thread < tracee->threads + tracee->count; thread++) {
        continue_short_transfer(thread->tid, &thread->registers);
        continue_timed_wait(thread->tid, &thread->registers, waited_ms_of(thread->tid, repairs));
    }
}

int main(void) {
    struct sigaction alarm_action = {.sa_handler = on_alarm};
    struct tracee tracee;
    program_name = "krg-resume-wait";
    const CallRepairs *repairs = READ_REQUEST(call_repairs);
    for (size_t i = 0; i < repairs->n_reissued_calls; i++)
        if (repairs->reissued_calls[i]->n_arguments != 4)
            die(EXIT_USAGE, "a reissued call needs four arguments");
    sigaction(SIGALRM, &alarm_action, NULL);
    alarm(TIMEOUT_S);
    bool ok = seize_verified(&tracee, to_process_ref(repairs->process));
    for (size_t i = 0; ok && i < repairs->n_reissued_calls; i++)
        reissue_call(repairs->reissued_calls[i], &tracee);
    const bool had_held_call = ok && repairs->restarts_held_calls && restart_held_calls(&tracee);
    if (ok && repairs->continues_cut_calls) continue_cut_calls(&tracee, repairs);
    ok = restore_threads(&tracee) && ok;
    detach_all(&tracee);
    if (!ok) die(has_timed_out ? EXIT_TIMED_OUT : EXIT_REFUSED, "%s", failure());
    write_reply(CONTROL(call_repairs_done, .had_held_call = had_held_call));
    return 0;
}
