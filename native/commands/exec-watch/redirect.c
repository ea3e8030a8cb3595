/*
 * Part of krg-exec-watch: the ptrace state machine of one redirect. After the process's own execve completes,
 * and before the new program's first instruction, the process is made to execute krgrun with that program as
 * the command. tracer.c attaches to the process and feeds the ptrace stops to this module.
 */
#include "commands/exec-watch/exec-watch.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

static const int SYSCALL_STOP = SIGTRAP | 0x80;

static bool is_event(int status, int event) {
    return status >> 16 == event;
}

static bool is_stop_signal(int number) {
    return number == SIGSTOP || number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
}

static enum redirect_result detach_tracee(const struct redirect *redirect, int signal_number,
                                          enum redirect_result result) {
    ptrace(PTRACE_DETACH, redirect->pid, NULL, (void *)(long)signal_number);
    if (redirect->stop_signal != 0) kill(redirect->pid, redirect->stop_signal);
    return result;
}

static enum redirect_result continue_to_syscall(const struct redirect *redirect, int signal_number) {
    if (ptrace(PTRACE_SYSCALL, redirect->pid, NULL, (void *)(long)signal_number) == 0)
        return REDIRECT_PENDING;
    fail_redirect("process %d was killed", redirect->pid);
    return REDIRECT_FAILED;
}

/*
 * Called at the syscall-exit stop of the process's own execve(2). From this point on, the kernel no longer
 * overwrites the registers on the way back to user space.
 */
static enum redirect_result inject_krgrun_execve(struct redirect *redirect, const char *krgrun) {
    struct user_regs_struct registers;
    if (ptrace(PTRACE_GETREGS, redirect->pid, NULL, &registers) != 0)
        return fail_redirect("cannot read the registers: %m"), detach_tracee(redirect, 0, REDIRECT_FAILED);
    redirect->registers = registers;
    if (!prepare_krgrun_execve(redirect->pid, redirect->is_script, krgrun, &registers))
        return detach_tracee(redirect, 0, REDIRECT_FAILED);
    if (ptrace(PTRACE_SETREGS, redirect->pid, NULL, &registers) != 0)
        return fail_redirect("cannot set the registers: %m"), detach_tracee(redirect, 0, REDIRECT_FAILED);
    redirect->step = STEP_AWAIT_KRGRUN_CALL;
    return continue_to_syscall(redirect, 0);
}

/* The execve of krgrun failed. Restores the registers, so that the original program starts locally. */
static enum redirect_result roll_back_redirect(const struct redirect *redirect) {
    struct user_regs_struct registers;
    long error = ptrace(PTRACE_GETREGS, redirect->pid, NULL, &registers) == 0 ? -(long)registers.rax : EIO;
    ptrace(PTRACE_SETREGS, redirect->pid, NULL, &redirect->registers);
    fail_redirect("cannot execute krgrun: %s", strerror((int)error));
    return detach_tracee(redirect, 0, REDIRECT_FAILED);
}

static enum redirect_result handle_syscall_stop(struct redirect *redirect, const char *krgrun) {
    switch (redirect->step) {
    case STEP_AWAIT_EXEC_RETURN: return inject_krgrun_execve(redirect, krgrun);
    case STEP_AWAIT_KRGRUN_CALL:
        redirect->step = STEP_AWAIT_KRGRUN_EXEC;
        return continue_to_syscall(redirect, 0);
    default: return roll_back_redirect(redirect);
    }
}

static enum redirect_result handle_exec_stop(struct redirect *redirect) {
    if (redirect->step != STEP_AWAIT_EXEC) return detach_tracee(redirect, 0, REDIRECT_DONE);
    if (redirect->is_cancelled) {
        fail_redirect("process %d went on to execute another program", redirect->pid);
        return detach_tracee(redirect, 0, REDIRECT_FAILED);
    }
    redirect->step = STEP_AWAIT_EXEC_RETURN;
    return continue_to_syscall(redirect, 0);
}

enum redirect_result advance_redirect(struct redirect *redirect, int status, const char *krgrun) {
    if (!WIFSTOPPED(status)) {
        fail_redirect("process %d exited", redirect->pid);
        return REDIRECT_FAILED;
    }
    int signal_number = WSTOPSIG(status);
    if (is_event(status, PTRACE_EVENT_EXEC)) return handle_exec_stop(redirect);
    if (signal_number == SYSCALL_STOP && redirect->step != STEP_AWAIT_EXEC)
        return handle_syscall_stop(redirect, krgrun);
    bool is_signal = !is_event(status, PTRACE_EVENT_STOP);
    if (redirect->step == STEP_AWAIT_EXEC) {
        fail_redirect("the execve of process %d failed, or completed before ptrace could attach",
                      redirect->pid);
        return detach_tracee(redirect, is_signal ? signal_number : 0, REDIRECT_FAILED);
    }
    if (is_stop_signal(signal_number)) redirect->stop_signal = signal_number;
    return continue_to_syscall(redirect, is_signal && !is_stop_signal(signal_number) ? signal_number : 0);
}
