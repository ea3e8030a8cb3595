/*
 * Makes a thread that CRIU traces execute a system call of krg's. Used at moments when CRIU has blocked the
 * thread's signals and is about to let the thread make a system call anyway.
 */
#pragma once
#include "base/system/no-libc.h"

#include <errno.h>
#include <linux/audit.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>

/* From CRIU's interface for plugins. Null in the shell that starts CRIU. Returns -1 before a request. */
__attribute__((weak, visibility("default"))) int criu_get_image_dir(void);

/* A system call's numbers in the 64-bit and the 32-bit interface. */
struct call_numbers {
    unsigned native, compat;
};
#define CALL_PRCTL ((struct call_numbers){SYS_prctl, 172})
#define CALL_GET_ROBUST_LIST ((struct call_numbers){SYS_get_robust_list, 312})

static inline bool access_registers(int request, long tid, struct user_regs_struct *registers) {
    return preload_syscall(SYS_ptrace, request, tid, 0, (long)registers) == 0;
}

static inline bool is_sigstop_delivery(int status) {
    return WIFSTOPPED(status) && status >> 8 == SIGSTOP;
}

/*
 * Resumes a thread with `request` if SIGSTOP or SIGCONT has caused the stop that wait4(2) reported as
 * `status`. A SIGSTOP is delivered. The kernel then stops the process when the tracer detaches, unless a
 * SIGCONT follows.
 */
static inline bool resume_job_control_stop(long request, long tid, int status) {
    const long signal_number = is_sigstop_delivery(status) ? SIGSTOP : 0;
    return (signal_number != 0 || status >> 16 == PTRACE_EVENT_STOP) &&
           preload_syscall(SYS_ptrace, request, tid, 0, signal_number) == 0;
}

/* Sets the registers, and runs the thread until it enters or leaves a system call. */
static inline bool run_to_syscall_stop(long tid, struct user_regs_struct *registers) {
    int status = 0;
    long result;
    if (!access_registers(PTRACE_SETREGS, tid, registers) ||
        preload_syscall(SYS_ptrace, PTRACE_SYSCALL, tid, 0, 0) != 0)
        return false;
    do result = preload_syscall(SYS_wait4, tid, (long)&status, __WALL, 0);
    while (result == -EINTR || (result == tid && resume_job_control_stop(PTRACE_SYSCALL, tid, status)));
    return result == tid && WIFSTOPPED(status) && WSTOPSIG(status) == (SIGTRAP | 0x80);
}

/*
 * Replaces the system call at whose entry the thread is stopped, and leaves the thread at the exit of the
 * call. Further arguments are 0. Only the kernel runs in between, so the program cannot forge `result`.
 */
static inline bool replace_call(long tid, struct call_numbers numbers, const unsigned long arguments[3],
                                long *result) {
    struct __ptrace_syscall_info entry = {0};
    struct user_regs_struct call = {0};
    if (preload_syscall(SYS_ptrace, PTRACE_GET_SYSCALL_INFO, tid, sizeof entry, (long)&entry) <= 0 ||
        entry.op != PTRACE_SYSCALL_INFO_ENTRY || !access_registers(PTRACE_GETREGS, tid, &call))
        return false;
    const bool is_native = entry.arch == AUDIT_ARCH_X86_64;
    call.orig_rax = is_native ? numbers.native : numbers.compat;
    call.rdi = call.rsi = call.r10 = call.r8 = 0;
    *(is_native ? &call.rdi : &call.rbx) = arguments[0];
    *(is_native ? &call.rsi : &call.rcx) = arguments[1];
    call.rdx = arguments[2];
    if (!run_to_syscall_stop(tid, &call) || !access_registers(PTRACE_GETREGS, tid, &call)) return false;
    *result = (int)call.rax;
    return true;
}

/* Changes the registers from the entry of a system call so that the thread executes the same call again. */
static inline void rewind_call(struct user_regs_struct *entry) {
    enum { SYSCALL_INSTRUCTION_BYTES = 2 };
    entry->rax = entry->orig_rax;
    entry->rip -= SYSCALL_INSTRUCTION_BYTES;
}
