/*
 * Computes the remaining timeout of an interrupted wait; see timed-waits.h.
 */
#include "migration/tracing/timed-waits.h"

#include "migration/tracing/call-stub.h"

#include <errno.h>
#include <sys/syscall.h>
#include <time.h>

enum { NS_PER_MS = 1000000, NS_PER_S = 1000000000 };

/* Returns the register that points to the timeout, or NULL for any other call. */
static unsigned long long *timeout_register(struct user_regs_struct *call) {
    if (call->orig_rax == SYS_rt_sigtimedwait) return &call->rdx;
    return call->orig_rax == SYS_semtimedop || call->orig_rax == SYS_epoll_pwait2 ? &call->r10 : NULL;
}

static bool shorten_timeout(int memory, struct user_regs_struct *call, const void *context) {
    const long waited_ms = *(const long *)context;
    unsigned long long *address = timeout_register(call);
    struct timespec left;
    /* Another thread may have overwritten the timeout since the call began. */
    if (!read_tracee(memory, *address, &left, sizeof left) || left.tv_sec < 0 || left.tv_nsec < 0 ||
        left.tv_nsec >= NS_PER_S)
        return false;
    left.tv_sec -= waited_ms / 1000;
    left.tv_nsec -= waited_ms % 1000 * NS_PER_MS;
    if (left.tv_nsec < 0) left = (struct timespec){left.tv_sec - 1, left.tv_nsec + NS_PER_S};
    if (left.tv_sec < 0) left = (struct timespec){0, 0};
    *address = call->rsp -= sizeof left;
    return write_tracee(memory, *address, &left, sizeof left);
}

void continue_timed_wait(pid_t tid, struct user_regs_struct *registers, long waited_ms) {
    const unsigned long long *address = timeout_register(registers);
    if ((long long)registers->rax == -EINTR && address != NULL && *address != 0)
        repeat_in_stub(tid, registers, shorten_timeout, &waited_ms);
}
