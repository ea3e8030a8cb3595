/* Makes a stopped thread of a 64-bit or 32-bit program call prctl(2), for yama.c. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/*
 * Makes the call, stores its value or -errno in `result`, and restores the thread, which stays stopped. The
 * thread must be in a PTRACE_INTERRUPT stop with PTRACE_O_TRACESYSGOOD, and must not be frozen. A signal that
 * interrupts the caller's wait counts as a timeout. Returns false after fail().
 */
bool inject_prctl(pid_t tid, unsigned option, unsigned argument, int *result);
