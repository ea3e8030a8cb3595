/*
 * Part of krg-exec-watch: holds processes in execve(2) until the agent has decided on which node the program
 * runs. A process chosen for another node is redirected with ptrace to execute krgrun, which performs the
 * remote launch. The wait for the agent and the redirection both have short timeouts.
 */
#include "exec-watch/exec-watch.h"

#include "lib/clock.h"
#include "lib/errors.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

/*
 * The agent normally answers within milliseconds, including the round trip to another node. After a timeout,
 * no queries are sent for BACKOFF_MS.
 */
static const long long PLACEMENT_TIMEOUT_MS = 300, BACKOFF_MS = 2000, EXEC_TIMEOUT_MS = 1000;
enum { MAX_PENDING = 128 };

static struct placement_request {
    struct pending_exec exec;
    unsigned long id; /* 0 if the slot is free */
    long long since_ms;
} placement_requests[MAX_PENDING];

static struct redirect_slot {
    struct redirect redirect;
    long long deadline_ms;
} redirect_slots[MAX_PENDING];

static unsigned long last_id;
static long long backoff_until_ms;

bool request_placement(const struct pending_exec *exec) {
    if (now_ms() < backoff_until_ms) return false;
    for (size_t i = 0; i < MAX_PENDING; i++) {
        if (placement_requests[i].id != 0) continue;
        placement_requests[i] =
            (struct placement_request){.exec = *exec, .id = ++last_id, .since_ms = now_ms()};
        send_to_agent("query %lu %d %s %ld\n", last_id, exec->pid, exec->name, max_cpu_time_ms(exec->name));
        return true;
    }
    return false;
}

bool has_pending_execs(void) {
    for (size_t i = 0; i < MAX_PENDING; i++)
        if (placement_requests[i].id != 0 || redirect_slots[i].redirect.pid != 0) return true;
    return false;
}

static struct redirect_slot *find_redirect_slot(pid_t pid) {
    for (size_t i = 0; i < MAX_PENDING; i++)
        if (redirect_slots[i].redirect.pid == pid) return &redirect_slots[i];
    return NULL;
}

static void redirect_to_krgrun(const struct pending_exec *exec) {
    struct redirect_slot *slot = find_redirect_slot(0);
    clear_failure();
    if (slot == NULL || !start_redirect(&slot->redirect, exec->pid, exec->is_script)) {
        if (slot != NULL) slot->redirect.pid = 0;
        send_to_agent("stayed %d %s\n", exec->pid,
                      slot == NULL ? "too many remote execs are in progress" : failure());
        return;
    }
    slot->deadline_ms = now_ms() + EXEC_TIMEOUT_MS;
}

/*
 * Tracking starts before the execve is allowed, because the program could otherwise exit before being
 * tracked.
 */
static void release_exec(struct placement_request *request, void (*allow_exec)(int event),
                         void (*start_tracking)(pid_t pid, const char *name)) {
    start_tracking(request->exec.pid, request->exec.name);
    allow_exec(request->exec.event);
    request->id = 0;
}

void resolve_placement(unsigned long id, bool runs_remotely, void (*allow_exec)(int event),
                       void (*start_tracking)(pid_t pid, const char *name)) {
    for (size_t i = 0; id != 0 && i < MAX_PENDING; i++) {
        if (placement_requests[i].id != id) continue;
        if (runs_remotely) redirect_to_krgrun(&placement_requests[i].exec);
        release_exec(&placement_requests[i], allow_exec, start_tracking);
    }
}

void expire_pending_execs(void (*allow_exec)(int event),
                          void (*start_tracking)(pid_t pid, const char *name)) {
    long long now = now_ms();
    for (size_t i = 0; i < MAX_PENDING; i++) {
        if (placement_requests[i].id != 0 && now > placement_requests[i].since_ms + PLACEMENT_TIMEOUT_MS) {
            backoff_until_ms = now + BACKOFF_MS;
            release_exec(&placement_requests[i], allow_exec, start_tracking);
        }
        if (redirect_slots[i].redirect.pid != 0 && now > redirect_slots[i].deadline_ms)
            interrupt_redirect(&redirect_slots[i].redirect);
    }
}

void poll_redirects(const char *krgrun) {
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, __WALL | WNOHANG)) > 0;) {
        struct redirect_slot *slot = find_redirect_slot(pid);
        if (slot == NULL) continue;
        clear_failure();
        enum redirect_result result = advance_redirect(&slot->redirect, status, krgrun);
        if (result == REDIRECT_PENDING) continue;
        if (result == REDIRECT_FAILED) send_to_agent("stayed %d %s\n", pid, failure());
        slot->redirect.pid = 0;
    }
}

/*
 * The ptrace state machine. After the process's own execve completes, and before the new program's first
 * instruction, the process is made to execute krgrun with that program as the command.
 */

static const long PTRACE_OPTIONS = PTRACE_O_TRACEEXEC | PTRACE_O_TRACESYSGOOD;
static const int SYSCALL_STOP = SIGTRAP | 0x80;

static bool is_event(int status, int event) {
    return status >> 16 == event;
}

static bool is_stop_signal(int number) {
    return number == SIGSTOP || number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
}

bool start_redirect(struct redirect *redirect, pid_t pid, bool is_script) {
    *redirect = (struct redirect){.pid = pid, .is_script = is_script, .step = STEP_AWAIT_EXEC};
    if (ptrace(PTRACE_SEIZE, pid, NULL, (void *)PTRACE_OPTIONS) == 0) return true;
    return fail("cannot trace process %d: %s", pid, strerror(errno));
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
    fail("process %d was killed", redirect->pid);
    return REDIRECT_FAILED;
}

/*
 * Called at the syscall-exit stop of the process's own execve(2). From this point on, the kernel no longer
 * overwrites the registers on the way back to user space.
 */
static enum redirect_result inject_krgrun_execve(struct redirect *redirect, const char *krgrun) {
    struct user_regs_struct registers;
    if (ptrace(PTRACE_GETREGS, redirect->pid, NULL, &registers) != 0)
        return fail("cannot read the registers: %m"), detach_tracee(redirect, 0, REDIRECT_FAILED);
    redirect->registers = registers;
    if (!prepare_krgrun_execve(redirect->pid, redirect->is_script, krgrun, &registers))
        return detach_tracee(redirect, 0, REDIRECT_FAILED);
    if (ptrace(PTRACE_SETREGS, redirect->pid, NULL, &registers) != 0)
        return fail("cannot set the registers: %m"), detach_tracee(redirect, 0, REDIRECT_FAILED);
    redirect->step = STEP_AWAIT_KRGRUN_CALL;
    return continue_to_syscall(redirect, 0);
}

/* The execve of krgrun failed. Restores the registers, so that the original program starts locally. */
static enum redirect_result roll_back_redirect(const struct redirect *redirect) {
    struct user_regs_struct registers;
    long error = ptrace(PTRACE_GETREGS, redirect->pid, NULL, &registers) == 0 ? -(long)registers.rax : EIO;
    ptrace(PTRACE_SETREGS, redirect->pid, NULL, &redirect->registers);
    fail("cannot execute krgrun: %s", strerror((int)error));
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
    redirect->step = STEP_AWAIT_EXEC_RETURN;
    return continue_to_syscall(redirect, 0);
}

enum redirect_result advance_redirect(struct redirect *redirect, int status, const char *krgrun) {
    if (!WIFSTOPPED(status)) {
        fail("process %d exited", redirect->pid);
        return REDIRECT_FAILED;
    }
    int signal_number = WSTOPSIG(status);
    if (is_event(status, PTRACE_EVENT_EXEC)) return handle_exec_stop(redirect);
    if (signal_number == SYSCALL_STOP && redirect->step != STEP_AWAIT_EXEC)
        return handle_syscall_stop(redirect, krgrun);
    bool is_signal = !is_event(status, PTRACE_EVENT_STOP);
    if (redirect->step == STEP_AWAIT_EXEC) {
        fail("process %d did not execute krgrun", redirect->pid);
        return detach_tracee(redirect, is_signal ? signal_number : 0, REDIRECT_FAILED);
    }
    if (is_stop_signal(signal_number)) redirect->stop_signal = signal_number;
    return continue_to_syscall(redirect, is_signal && !is_stop_signal(signal_number) ? signal_number : 0);
}

void interrupt_redirect(const struct redirect *redirect) {
    ptrace(PTRACE_INTERRUPT, redirect->pid, NULL, NULL);
}
