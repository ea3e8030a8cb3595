/* Wrappers for Linux system calls that glibc 2.35 does not provide. */
#pragma once
#include <errno.h>
#include <linux/close_range.h>
#include <linux/keyctl.h>
#include <linux/sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

static inline int pidfd_open(pid_t pid) {
    return (int)syscall(SYS_pidfd_open, pid, 0);
}

static inline int pidfd_getfd(int pidfd, int fd) {
    return (int)syscall(SYS_pidfd_getfd, pidfd, fd, 0);
}

/*
 * Like kill(2), or with `to_thread` like tgkill(2) for the main thread. Before Linux 6.9, a pidfd can address
 * only the whole process.
 */
static inline bool signal_pidfd(int pidfd, int number, bool to_thread) {
    enum { SIGNAL_THREAD = 1 }; /* PIDFD_SIGNAL_THREAD */
    if (syscall(SYS_pidfd_send_signal, pidfd, number, NULL, to_thread ? SIGNAL_THREAD : 0) == 0) return true;
    return to_thread && errno == EINVAL && syscall(SYS_pidfd_send_signal, pidfd, number, NULL, 0) == 0;
}

/* Like fork(2), with the options in `args`. The child continues on a copy of the caller's stack. */
static inline pid_t clone3(struct clone_args *args) {
    return (pid_t)syscall(SYS_clone3, args, sizeof *args);
}

/* Sets close-on-exec on `first` and all higher descriptors. */
static inline int close_at_exec_from(unsigned first) {
    return close_range(first, ~0U, CLOSE_RANGE_CLOEXEC);
}

/* Closes `first` and all higher descriptors. */
static inline int close_from(unsigned first) {
    return close_range(first, ~0U, 0);
}

/*
 * Joins a new, anonymous session keyring. An inherited keyring would give a user's program access to the
 * agent's keys. Errors are ignored: if keyrings are unsupported or forbidden, no keys can leak.
 *
 * Call before the change of user. Afterwards the call fails if the user has used up their key quota.
 */
static inline void join_new_keyring(void) {
    syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL);
}
