/*
 * Continues a wait that a freeze has ended with EINTR, and whose relative timeout is in memory: sigtimedwait,
 * semtimedop and epoll_pwait2. The program may use its timeout again, so the remaining time needs a copy.
 * agent/platform/criu/syscall-restart.ts handles the waits that need only other registers.
 */
#pragma once
#include <sys/types.h>
#include <sys/user.h>

/*
 * If the stopped, traced thread is about to return EINTR from such a wait, changes `registers` so that the
 * thread waits for the remaining time, as call-stub.h describes. `waited_ms` must not be negative.
 */
void continue_timed_wait(pid_t tid, struct user_regs_struct *registers, long waited_ms);
