/*
 * See downtime.h. A program's clocks advance during a migration, so a wait that ignored the downtime would
 * end later by the sum of all downtimes. Only the end of the restore knows the whole downtime.
 */
#include "preload/downtime.h"

#include "preload/no-libc.h"

#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <time.h>

enum { US_PER_MS = 1000, NS_PER_US = 1000, US_PER_S = 1000000, NS_PER_S = 1000000000, NAME_BYTES = 32 };

/*
 * Whether this process and the thread are in the same time namespace. A user's CRIU inherits the tree's
 * namespace. Root's CRIU stays outside, so root's waits still end late by the downtime.
 */
static bool has_same_clock(pid_t tid) {
    char path[PRELOAD_PATH_BYTES], own[NAME_BYTES], other[NAME_BYTES];
    preload_numbered_path(path, "/proc/", tid, "/ns/time");
    long length = preload_syscall(SYS_readlink, (long)"/proc/self/ns/time", (long)own, sizeof own, 0);
    if (length <= 0 || preload_syscall(SYS_readlink, (long)path, (long)other, sizeof other, 0) != length)
        return false;
    while (length-- > 0)
        if (own[length] != other[length]) return false;
    return true;
}

/* The timeout is an int in milliseconds. A negative value means no timeout. */
static void shorten_register(unsigned long long *timeout, long elapsed_us) {
    const long timeout_ms = (int)*timeout, elapsed_ms = elapsed_us / US_PER_MS;
    if (timeout_ms > 0) *timeout = timeout_ms > elapsed_ms ? (unsigned long)(timeout_ms - elapsed_ms) : 0;
}

/* Writing the remainder buffer is safe, because the kernel also wrote that buffer at the freeze. */
static void shorten_remainder(pid_t tid, unsigned long long address, long elapsed_us) {
    const long seconds_at = (long)address, ns_at = seconds_at + (long)sizeof(long);
    long seconds = 0, ns = 0;
    if (preload_syscall(SYS_ptrace, PTRACE_PEEKDATA, tid, seconds_at, (long)&seconds) != 0 ||
        preload_syscall(SYS_ptrace, PTRACE_PEEKDATA, tid, ns_at, (long)&ns) != 0)
        return;
    seconds -= elapsed_us / US_PER_S;
    ns -= elapsed_us % US_PER_S * NS_PER_US;
    if (ns < 0) {
        seconds--;
        ns += NS_PER_S;
    }
    if (seconds < 0) seconds = ns = 0;
    preload_syscall(SYS_ptrace, PTRACE_POKEDATA, tid, seconds_at, seconds);
    preload_syscall(SYS_ptrace, PTRACE_POKEDATA, tid, ns_at, ns);
}

static bool is_relative_sleep(const struct user_regs_struct *registers) {
    const int clock = (int)registers->rdi;
    return (registers->rsi & TIMER_ABSTIME) == 0 &&
           (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME);
}

void deduct_downtime(pid_t tid, struct user_regs_struct *registers, unsigned long long since_us) {
    struct timespec now = {0};
    preload_syscall(SYS_clock_gettime, CLOCK_MONOTONIC, (long)&now, 0, 0);
    const unsigned long long now_us = (unsigned long long)(now.tv_sec * US_PER_S + now.tv_nsec / NS_PER_US);
    if (now_us <= since_us || !has_same_clock(tid)) return;
    const long elapsed_us = (long)(now_us - since_us);
    switch (registers->rax) {
    case SYS_poll: shorten_register(&registers->rdx, elapsed_us); break;
    case SYS_epoll_wait:
    case SYS_epoll_pwait: shorten_register(&registers->r10, elapsed_us); break;
    case SYS_nanosleep:
        if (registers->rdi == registers->rsi) shorten_remainder(tid, registers->rsi, elapsed_us);
        break;
    case SYS_clock_nanosleep:
        if (registers->rdx == registers->r10 && is_relative_sleep(registers))
            shorten_remainder(tid, registers->r10, elapsed_us);
        break;
    default: break;
    }
}
