/* Wrappers for Linux system calls that glibc 2.35 does not provide. */
#pragma once
#include <linux/close_range.h>
#include <linux/keyctl.h>
#include <linux/sched.h>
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
 */
static inline void join_new_keyring(void) {
    syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL);
}
