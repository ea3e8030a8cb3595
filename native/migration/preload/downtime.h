/* Part of krg-ctty.so. Makes the downtime of a migration count toward the timeout of an interrupted wait. */
#pragma once
#include <sys/types.h>
#include <sys/user.h>

/*
 * Shortens the relative timeout of the call that the stopped, traced thread is about to repeat. `rax` has the
 * call's number. Supports the poll, select and epoll families, sleeps that continue from their remainder
 * buffer, and the waits of migration/tracing/timed-waits.h. Changes nothing for other calls, or if the caller
 * cannot read the thread's clock.
 *
 * `since_us` is the time on the thread's CLOCK_MONOTONIC at which the timeout was still correct.
 */
void deduct_downtime(pid_t tid, struct user_regs_struct *registers, unsigned long long since_us);
