/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. At the end of a restore, CRIU detaches from
 * the restored threads one at a time. A thread that is already running may kill a process, or exit its own
 * process, before CRIU has detached from the rest. This file makes CRIU tolerate that.
 */
#include "preload/no-libc.h"

#include <errno.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) long ptrace(enum __ptrace_request request, ...);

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
    long result = preload_syscall(SYS_ptrace, (long)request, pid, address, is_peek ? (long)&peeked : data);
    if (request == PTRACE_DETACH && result == -ESRCH) result = 0;
    if (!is_peek || result < 0) return preload_set_errno(result);
    *__errno_location() = 0; /* -1 is a valid word, so callers check errno */
    return peeked;
}
