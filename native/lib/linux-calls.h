/* The system calls that musl has no functions for. */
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

/* As fork(2) with what `args` says; the child goes on with a copy of this stack. */
static inline pid_t clone3(struct clone_args *args) {
    return (pid_t)syscall(SYS_clone3, args, sizeof *args);
}

/* Closes the descriptors from `first` to `last`. */
static inline int close_range(unsigned first, unsigned last) {
    return (int)syscall(SYS_close_range, first, last, 0);
}

/* Marks every descriptor from `first` on to be closed at exec. */
static inline int close_at_exec_from(unsigned first) {
    return (int)syscall(SYS_close_range, first, ~0U, CLOSE_RANGE_CLOEXEC);
}

/* Closes every descriptor from `first` on. */
static inline int close_from(unsigned first) {
    return close_range(first, ~0U);
}

/* A session keyring that is nobody else's: an inherited one opens to a user what the agent can read. Where
 * there are no keys, or no right to any, there is nothing to keep back. */
static inline void join_new_keyring(void) {
    syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL);
}
