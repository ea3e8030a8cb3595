/*
 * Creates krg-holder, the process that keeps the address space of a migrated process alive after krg-inject
 * has made that process execute the deputy. During post-copy, krg-pages reads the remaining pages from the
 * holder. The holder is frozen and never runs.
 */
#include "migration/inject/inject.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

enum stop { STOP_CLONED, STOP_IDLE, STOP_EXITED, STOP_LOST };

static const char TIMED_OUT[] = "timed out";

/* A process that the stub has cloned. The user can free its PID at any time, so signals go through the pidfd.
 */
struct child {
    pid_t pid; /* -1 if there is no such process */
    int pidfd;
};

static const struct child NO_CHILD = {-1, -1};
static struct child holder = {-1, -1};

/*
 * Lets one thread run the stub (the code that krg-inject has written into the process) until the thread
 * clones a process, reaches pause(2) or exits. Sets `*stop_pending` if a SIGSTOP arrives meanwhile.
 */
static enum stop run_stub(pid_t tid, int *status, bool *stop_pending) {
    for (;;) {
        struct user_regs_struct registers;
        if (control_thread(PTRACE_SYSCALL, tid, NULL) != 0 || waitpid(tid, status, __WALL) != tid) {
            fail("thread %d did not finish the injected code: %s", tid,
                 errno == EINTR ? TIMED_OUT : strerror(errno));
            return STOP_LOST;
        }
        if (!WIFSTOPPED(*status)) return STOP_EXITED;
        if (*status >> 16 == PTRACE_EVENT_CLONE) return STOP_CLONED;
        if (WSTOPSIG(*status) == SIGSTOP && *status >> 16 == 0) *stop_pending = true;
        bool is_syscall_stop =
            WSTOPSIG(*status) == (SIGTRAP | 0x80) && ptrace(PTRACE_GETREGS, tid, NULL, &registers) == 0;
        if (is_syscall_stop && registers.orig_rax == SYS_pause) return STOP_IDLE;
    }
}

/*
 * Returns the process that `parent` has just cloned, or NO_CHILD. The child is stopped before its first
 * instruction, and is killed if krg-inject exits without detaching. A thread has no pidfd, and is rejected.
 */
static struct child attach_new_child(pid_t parent) {
    unsigned long message = 0;
    int status;
    if (ptrace(PTRACE_GETEVENTMSG, parent, NULL, &message) != 0) return NO_CHILD;
    const pid_t pid = (pid_t)message;
    if (waitpid(pid, &status, __WALL) != pid || !WIFSTOPPED(status)) return NO_CHILD;
    /* The options can be set only if the pidfd's process is still the tracee. */
    const int pidfd = pidfd_open(pid);
    const bool is_traced = set_trace_options(pid, PTRACE_O_TRACECLONE | PTRACE_O_EXITKILL);
    return is_traced && pidfd >= 0 ? (struct child){pid, pidfd} : NO_CHILD;
}

static bool freeze_holder(const char *cgroup_procs) {
    char text[32];
    snprintf(text, sizeof text, "%d", holder.pid);
    if (write_text(cgroup_procs, text) != 0)
        return fail("cannot move process %d to %s: %m", holder.pid, cgroup_procs);
    /* The holder is stopped under ptrace, so it is frozen as soon as it is detached. */
    return ptrace(PTRACE_DETACH, holder.pid, NULL, NULL) == 0 ||
           fail("cannot detach from process %d: %m", holder.pid);
}

static void kill_child(struct child child) {
    if (child.pid < 0) return;
    signal_pidfd(child.pidfd, SIGKILL, false);
    /* A tracer must collect a tracee's exit before the parent can reap the tracee. */
    waitpid(child.pid, NULL, __WALL);
}

void kill_memory_holder(void) {
    kill_child(holder);
    holder = NO_CHILD;
}

/*
 * Runs `intermediate`, a child of the traced process that clones the holder and exits. The holder is thus
 * reparented to init.
 */
static void create_via_intermediate(struct child intermediate, const char *cgroup_procs) {
    int status;
    bool ignored;
    enum stop stop = run_stub(intermediate.pid, &status, &ignored);
    if (stop == STOP_CLONED) {
        holder = attach_new_child(intermediate.pid);
        if (holder.pid < 0 || !freeze_holder(cgroup_procs)) {
            fail("the memory holder process exited");
            kill_memory_holder();
        }
        stop = run_stub(intermediate.pid, &status, &ignored);
    } else if (stop == STOP_EXITED) {
        fail("cannot create the memory holder process: %s",
             WIFEXITED(status) ? strerror(WEXITSTATUS(status)) : "killed");
    }
    if (stop != STOP_EXITED) kill_child(intermediate);
}

static bool redirect_leader(const struct tracee *tracee, const struct payload *payload) {
    struct user_regs_struct registers =
        entry_registers(&tracee->threads[0].registers, &payload->call, stub_entry_offset(stub_hold));
    return set_registers(tracee->pid, &registers);
}

pid_t create_memory_holder(const struct tracee *tracee, const struct payload *payload,
                           const char *cgroup_procs, bool *stop_pending) {
    int status;
    struct user_regs_struct after;
    const pid_t pid = tracee->pid;
    if (!set_trace_options(pid, PTRACE_O_TRACECLONE) || !redirect_leader(tracee, payload)) return -1;
    enum stop stop = run_stub(pid, &status, stop_pending);
    if (stop == STOP_CLONED) {
        const struct child intermediate = attach_new_child(pid);
        if (intermediate.pid > 0) create_via_intermediate(intermediate, cgroup_procs);
        else fail("the cloned process exited unexpectedly");
        stop = run_stub(pid, &status, stop_pending);
    } else if (stop == STOP_IDLE && ptrace(PTRACE_GETREGS, pid, NULL, &after) == 0) {
        fail("cannot create the memory holder process: %s", strerror(stub_error(&after)));
    }
    if (stop == STOP_IDLE && set_trace_options(pid, 0) && stop_again(pid, pid)) return holder.pid;
    kill_memory_holder();
    return fail("lost ptrace control of process %d", pid), -1;
}

bool clear_exit_futexes(const struct tracee *tracee, const struct payload *payload, bool *stop_pending) {
    for (int i = 0; i < tracee->count; i++) {
        const struct thread *thread = &tracee->threads[i];
        int status;
        struct user_regs_struct registers =
            entry_registers(&thread->registers, &payload->call, stub_entry_offset(stub_forget));
        if (!set_registers(thread->tid, &registers)) return false;
        if (run_stub(thread->tid, &status, stop_pending) != STOP_IDLE)
            return fail("thread %d exited", thread->tid);
        if (!stop_again(tracee->pid, thread->tid)) return false;
    }
    return true;
}
