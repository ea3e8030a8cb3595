/*
 * The check for Landlock, for which the kernel has no query. A thread in a Landlock domain fails every ptrace
 * access check against a process outside the domain. krg therefore creates such a process, the "outsider",
 * with the thread's own user and group, and makes the thread call get_robust_list(2) on the outsider. The
 * call passes null pointers and so changes nothing: the result is EFAULT if access is granted, and EPERM
 * otherwise.
 */
#pragma once
#include <stdint.h>
#include <sys/types.h>

/*
 * Creates the outsider as a child, which the caller must reap. The process is a zombie, so the user can
 * neither attack it nor make another process take its PID. For root, `capabilities` is the thread's permitted
 * set, which shuts out confined services with UID 0.
 *
 * Returns the PID, or -1 after fail(). The user can stop the child, so the caller needs an alarm.
 */
pid_t create_outsider(uid_t uid, gid_t gid, uint64_t capabilities);
