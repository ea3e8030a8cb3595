/*
 * Part of krg-ctty.so, which is preloaded into `criu restore`. Gives each restored zombie its exact status.
 * CRIU would clear the top bit of an exit code, and replace a real-time signal with SIGABRT.
 *
 * The agent writes the status in front of the zombie's name, and requests SIGKILL
 * (agent/platform/criu/image-zombies.ts). CRIU sets the name and then sends that signal.
 */
#include "base/system/no-libc.h"

#include <linux/prctl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <sys/types.h>

__attribute__((visibility("default"))) int prctl(int option, ...);
__attribute__((visibility("default"))) int kill(pid_t pid, int signal_number);

static long zombie_status = -1; /* -1: this process will not become a zombie */

/* Returns the name without the prefix "krg-zombie-status:STATUS:", which is too long for a real name. */
static const char *take_status(const char *name) {
    const char *at = name;
    for (const char *prefix = "krg-zombie-status:"; *prefix != '\0'; prefix++)
        if (*at++ != *prefix) return name;
    for (zombie_status = 0; *at >= '0' && *at <= '9'; at++)
        zombie_status = (zombie_status * 10 + (*at - '0')) & 0xffff;
    return *at == ':' ? at + 1 : at;
}

int prctl(int option, ...) {
    long values[4];
    va_list arguments;
    va_start(arguments, option);
    for (int i = 0; i < 4; i++) values[i] = va_arg(arguments, long);
    va_end(arguments);
    if (option == PR_SET_NAME) values[0] = (long)take_status((const char *)values[0]);
    return (int)preload_set_errno(
        preload_syscall5(SYS_prctl, option, values[0], values[1], values[2], values[3]));
}

/* CRIU has made the process undumpable, so no signal writes a core file. */
static void end_with_status(long status) {
    const long signal_number = status & 0x7f;
    const uint64_t default_action[4] = {0}, no_signals = 0;
    if (signal_number == 0) preload_syscall(SYS_exit_group, status >> 8, 0, 0, 0);
    /* The C library, which CRIU uses, does not reset the signals that it reserves. */
    preload_syscall(SYS_rt_sigaction, signal_number, (long)default_action, 0, sizeof no_signals);
    preload_syscall(SYS_rt_sigprocmask, SIG_SETMASK, (long)&no_signals, 0, sizeof no_signals);
    preload_syscall(SYS_kill, preload_syscall(SYS_getpid, 0, 0, 0, 0), signal_number, 0, 0);
}

int kill(pid_t pid, int signal_number) {
    if (zombie_status >= 0 && signal_number == SIGKILL) end_with_status(zombie_status);
    return (int)preload_set_errno(preload_syscall(SYS_kill, pid, signal_number, 0, 0));
}
