/*
 * See downtime.h. A program's clocks advance during a migration, so a wait that ignored the downtime would
 * end later by the sum of all downtimes. Only the end of the restore knows the whole downtime.
 */
#include "migration/preload/downtime.h"

#include "base/system/no-libc.h"
#include "migration/tracing/call-stub.h"

#include <fcntl.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <time.h>

enum { US_PER_MS = 1000, NS_PER_US = 1000, US_PER_S = 1000000, NS_PER_S = 1000000000 };
enum { NAME_BYTES = 32, OFFSETS_BYTES = 128 };

/* Whether timens_offsets, which describes the namespace for children, also applies to this process. */
static bool shares_clock_with_children(void) {
    char own[NAME_BYTES], other[NAME_BYTES];
    long length = preload_syscall(SYS_readlink, (long)"/proc/self/ns/time", (long)own, sizeof own, 0);
    if (length <= 0 || preload_syscall(SYS_readlink, (long)"/proc/self/ns/time_for_children", (long)other,
                                       sizeof other, 0) != length)
        return false;
    while (length-- > 0)
        if (own[length] != other[length]) return false;
    return true;
}

/* Returns the next decimal number in the text at `*at`, and advances `*at` past the number. */
static long next_number(const char **at) {
    long number = 0;
    while (**at != '\0' && **at != '-' && (**at < '0' || **at > '9')) (*at)++;
    const bool is_negative = **at == '-';
    for (*at += is_negative; **at >= '0' && **at <= '9'; (*at)++) number = number * 10 + (**at - '0');
    return is_negative ? -number : number;
}

/* Reads a timens_offsets file, whose first line is "monotonic SECONDS NANOSECONDS". */
static bool read_monotonic_offset(const char *path, long *offset_us) {
    char text[OFFSETS_BYTES];
    const char *at = text;
    const long fd = preload_syscall(SYS_open, (long)path, O_RDONLY | O_CLOEXEC, 0, 0);
    if (fd < 0) return false;
    const long length = preload_syscall(SYS_read, fd, (long)text, sizeof text - 1, 0);
    preload_syscall(SYS_close, fd, 0, 0, 0);
    if (length <= 0) return false;
    text[length] = '\0';
    *offset_us = next_number(&at) * US_PER_S;
    *offset_us += next_number(&at) / NS_PER_US;
    return true;
}

/*
 * Returns the time since `since_us` on the thread's CLOCK_MONOTONIC, or 0 if that clock is unknown. A user's
 * CRIU is in the tree's time namespace, but root's CRIU stays outside. A tree has one time namespace, so the
 * difference between the clocks is read only once.
 */
static long elapsed_since(pid_t tid, unsigned long long since_us) {
    static bool is_known;
    static long own_offset_us, tree_offset_us;
    char path[PRELOAD_PATH_BYTES];
    struct timespec now = {0};
    is_known =
        is_known ||
        (shares_clock_with_children() && read_monotonic_offset("/proc/self/timens_offsets", &own_offset_us) &&
         read_monotonic_offset(preload_numbered_path(path, "/proc/", tid, "/timens_offsets"),
                               &tree_offset_us));
    if (!is_known || preload_syscall(SYS_clock_gettime, CLOCK_MONOTONIC, (long)&now, 0, 0) != 0) return 0;
    const long now_us = now.tv_sec * US_PER_S + now.tv_nsec / NS_PER_US - own_offset_us + tree_offset_us;
    return now_us > 0 && (unsigned long long)now_us > since_us ? now_us - (long)since_us : 0;
}

/* The timeout is an int in milliseconds. A negative value means no timeout. */
static void shorten_register(pid_t tid, unsigned long long *timeout, unsigned long long since_us) {
    const long timeout_ms = (int)*timeout;
    if (timeout_ms <= 0) return;
    const long elapsed_ms = elapsed_since(tid, since_us) / US_PER_MS;
    *timeout = timeout_ms > elapsed_ms ? (unsigned long)(timeout_ms - elapsed_ms) : 0;
}

/*
 * Shortens a timespec (`units_per_s` is NS_PER_S) or a timeval (US_PER_S). The program must not expect the
 * memory to stay unchanged. The kernel never updates a timeout of zero, which may therefore be a constant.
 */
static void shorten_memory(pid_t tid, unsigned long long address, long units_per_s,
                           unsigned long long since_us) {
    const long seconds_at = (long)address, fraction_at = seconds_at + (long)sizeof(long);
    long seconds = 0, fraction = 0;
    if (address == 0 || preload_syscall(SYS_ptrace, PTRACE_PEEKDATA, tid, seconds_at, (long)&seconds) != 0 ||
        preload_syscall(SYS_ptrace, PTRACE_PEEKDATA, tid, fraction_at, (long)&fraction) != 0 || seconds < 0 ||
        fraction < 0 || (seconds == 0 && fraction == 0))
        return;
    const long elapsed_us = elapsed_since(tid, since_us);
    seconds -= elapsed_us / US_PER_S;
    fraction -= elapsed_us % US_PER_S * (units_per_s / US_PER_S);
    if (fraction < 0) {
        seconds--;
        fraction += units_per_s;
    }
    if (seconds < 0) seconds = fraction = 0;
    /* In this order, a failed write cannot make the wait end early. */
    if (preload_syscall(SYS_ptrace, PTRACE_POKEDATA, tid, fraction_at, fraction) == 0)
        preload_syscall(SYS_ptrace, PTRACE_POKEDATA, tid, seconds_at, seconds);
}

static bool is_relative_sleep(const struct user_regs_struct *registers) {
    const int clock = (int)registers->rdi;
    return (registers->rsi & TIMER_ABSTIME) == 0 &&
           (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME);
}

/*
 * Returns the address of the call's remaining time, if that is a timespec that may be changed, or else 0. The
 * kernel itself wrote a sleep's remainder buffer and the timeout of pselect6 and ppoll at the freeze. The
 * other calls qualify only with the copy that migration/tracing/timed-waits.c has made.
 */
static unsigned long long writable_timespec(const struct user_regs_struct *registers) {
    const unsigned long long copy = registers->rsp + CALL_STUB_FRAME_BYTES;
    switch (registers->rax) {
    case SYS_nanosleep: return registers->rdi == registers->rsi ? registers->rsi : 0;
    case SYS_clock_nanosleep:
        return registers->rdx == registers->r10 && is_relative_sleep(registers) ? registers->r10 : 0;
    case SYS_pselect6: return registers->r8;
    case SYS_ppoll: return registers->rdx;
    case SYS_rt_sigtimedwait: return registers->rdx == copy ? copy : 0;
    case SYS_semtimedop:
    case SYS_epoll_pwait2: return registers->r10 == copy ? copy : 0;
    default: return 0;
    }
}

void deduct_downtime(pid_t tid, struct user_regs_struct *registers, unsigned long long since_us) {
    switch (registers->rax) {
    case SYS_poll: shorten_register(tid, &registers->rdx, since_us); break;
    case SYS_epoll_wait:
    case SYS_epoll_pwait: shorten_register(tid, &registers->r10, since_us); break;
    case SYS_select: shorten_memory(tid, registers->r8, US_PER_S, since_us); break;
    default: shorten_memory(tid, writable_timespec(registers), NS_PER_S, since_us); break;
    }
}
