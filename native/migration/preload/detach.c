/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. At the end of a restore, CRIU detaches from
 * the restored threads one at a time. A thread that is already running may kill a process, or exit its own
 * process, before CRIU has detached from the rest. This file makes CRIU tolerate that. The file also
 * prepares each thread's blocked system call, so that a signal can still interrupt the call.
 */
#include "base/system/no-libc.h"
#include "migration/preload/downtime.h"
#include "migration/preload/job-control.h"
#include "migration/preload/prctl-settings.h"
#include "migration/preload/private-sockets.h"

#include <errno.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/user.h>

__attribute__((visibility("default"))) long ptrace(enum __ptrace_request request, ...);

/*
 * The upper bits of r11 in a marked thread. rcx then has the time at which the call's timeout was correct.
 * See withRestartMark in agent/platform/criu/syscall-restart.ts.
 */
static const unsigned long long RESTART_MARK = 0x6b72677273740000ULL;
enum { ERESTARTSYS = 512, ERESTARTNOHAND = 514, SYSCALL_INSTRUCTION_BYTES = 2 };

/*
 * Puts a marked thread, which is about to repeat a system call, back inside that call, with the kernel's
 * internal error code as the result. PTRACE_DETACH always sends a thread through signal delivery, which turns
 * the code into EINTR or a restart, as after any other stop. A failure leaves the thread to repeat the call.
 */
static void reenter_marked_call(pid_t tid) {
    struct user_regs_struct registers;
    if (preload_syscall(SYS_ptrace, PTRACE_GETREGS, tid, 0, (long)&registers) != 0) return;
    unsigned long long code = registers.r11 ^ RESTART_MARK;
    if (code != ERESTARTSYS && code != ERESTARTNOHAND) return;
    deduct_downtime(tid, &registers, registers.rcx);
    registers.r11 = registers.eflags;
    registers.orig_rax = registers.rax;
    registers.rax = -code;
    registers.rip += SYSCALL_INSTRUCTION_BYTES;
    registers.rcx = registers.rip;
    preload_syscall(SYS_ptrace, PTRACE_SETREGS, tid, 0, (long)&registers);
}

/*
 * Wraps ptrace(2) and ignores ESRCH from PTRACE_DETACH. CRIU would treat the error as a failed restore and
 * kill all remaining processes.
 */
long ptrace(enum __ptrace_request request, ...) {
    va_list arguments;
    va_start(arguments, request);
    pid_t pid = va_arg(arguments, pid_t);
    long address = va_arg(arguments, long), data = va_arg(arguments, long), peeked = 0;
    va_end(arguments);
    bool is_peek = request == PTRACE_PEEKTEXT || request == PTRACE_PEEKDATA || request == PTRACE_PEEKUSER;
    if (!restore_prctl_settings((int)request, pid)) return preload_set_errno(-EIO);
    /* The root process is already traced when the restorer queues the pending signals, which may include
     * SIGCONT. */
    if (request == PTRACE_SEIZE || request == PTRACE_INTERRUPT) hides_job_control = request == PTRACE_SEIZE;
    note_ptrace_request(request, pid);
    if (request == PTRACE_DETACH) {
        empty_descriptor_store();
        reenter_marked_call(pid);
    }
    long result = preload_syscall(SYS_ptrace, (long)request, pid, address, is_peek ? (long)&peeked : data);
    /* Under the shim's filter, CRIU cannot suspend filters. The only restored one is krgrun's, which CRIU
     * tolerates. */
    if (request == PTRACE_SETOPTIONS && result == -EPERM)
        result = preload_syscall(SYS_ptrace, (long)request, pid, address, data & ~PTRACE_O_SUSPEND_SECCOMP);
    if (request == PTRACE_DETACH && result == -ESRCH) result = 0;
    if (!is_peek || result < 0) return preload_set_errno(result);
    *__errno_location() = 0; /* -1 is a valid word, so callers check errno */
    return peeked;
}
