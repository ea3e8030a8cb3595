/* The part of krg-ctty.so about processes that end while CRIU lets a restored program go, one after the
 * other: those that run already may kill the next, as may a thread that ends its process. */
#include "preload/no-libc.h"

#include <errno.h>
#include <stdarg.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) long ptrace(enum __ptrace_request request, ...);

/* CRIU takes it for a failure that one has ended, and kills all others. */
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
    *__errno_location() = 0; /* for a word can be -1 */
    return peeked;
}
