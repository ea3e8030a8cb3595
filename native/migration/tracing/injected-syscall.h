/* Makes a stopped thread of a 64-bit or 32-bit program execute one system call of the tracer's. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

struct injected_syscall {
    unsigned number_64, number_32; /* in the x86-64 and the i386 interface */
    unsigned arguments[3];
};

/*
 * Makes the call, stores its value or -errno in `result`, and restores the thread, which stays stopped. The
 * thread must be in a PTRACE_INTERRUPT stop with PTRACE_O_TRACESYSGOOD, and must not be frozen. The thread
 * makes no other call, so the caller may suspend seccomp. A signal that interrupts the caller's wait counts
 * as a timeout. Returns false after fail().
 */
bool inject_syscall(pid_t tid, const struct injected_syscall *request, int *result);
