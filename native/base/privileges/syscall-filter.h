/*
 * Confinement of processes that parse data from other nodes: an unprivileged UID, an empty root directory,
 * and a seccomp allowlist. A program opens everything that it needs, and then calls:
 *
 *     static const struct syscall_rule RULES[] = {ALLOW(accept4), ALLOW_IF(socket, 0, AF_UNIX)};
 *     if (!enter_empty_root(SOME_UID) || !ALLOW_ONLY_SYSCALLS(RULES)) die(EXIT_REFUSED, "%s", failure());
 *
 * A call outside the allowlist fails with ENOSYS ("Function not implemented"), so a newer C library falls
 * back to older calls. The kernel logs each denial: `journalctl --grep SECCOMP` or `dmesg | grep type=1326`
 * shows the program and the number of the call.
 */
#pragma once
#include <linux/filter.h>
#include <sched.h>
#include <seccomp.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * The UIDs of confined processes, from a range that distributions leave unassigned. Processes that share a
 * UID cannot reach each other: they are not dumpable, and the base list has no call that signals or inspects
 * another process. See also UNPRIVILEGED_UID in base/privileges/privileges.h.
 */
enum { ROUTER_UID = 65532, PAGES_UID = 65531, CLUSTER_PROC_UID = 65530, SHIM_UID = 65529 };

/* Holds if (the argument with the index `argument`, counted from 0) & mask == value. A mask of 0: unused. */
struct syscall_condition {
    unsigned argument;
    uint32_t mask, value;
};

/* Allows a call if all conditions hold. Several rules for one call are alternatives. */
struct syscall_rule {
    int number;
    struct syscall_condition conditions[2];
};

/* Conditions see only the low 32 bits of an argument, so they suit descriptors and flags, not pointers. */
#define ALLOW(name) {.number = __SNR_##name}
#define ALLOW_IF_MASKED(name, index, mask, value)                                                            \
    {                                                                                                        \
        __SNR_##name, {                                                                                      \
            {                                                                                                \
                index, (uint32_t)(mask), (uint32_t)(value)                                                   \
            }                                                                                                \
        }                                                                                                    \
    }
#define ALLOW_IF(name, index, value)                                                                         \
    {                                                                                                        \
        __SNR_##name, {                                                                                      \
            {                                                                                                \
                index, UINT32_MAX, (uint32_t)(value)                                                         \
            }                                                                                                \
        }                                                                                                    \
    }
#define ALLOW_IF_BOTH(name, index1, value1, index2, value2)                                                  \
    {                                                                                                        \
        __SNR_##name, {                                                                                      \
            {index1, UINT32_MAX, (uint32_t)(value1)}, {                                                      \
                index2, UINT32_MAX, (uint32_t)(value2)                                                       \
            }                                                                                                \
        }                                                                                                    \
    }

#define CLONE_NAMESPACE_FLAGS                                                                                \
    (CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID |            \
     CLONE_NEWNET)

/* For pthread_create(3). clone3(2) is never allowed, because a filter cannot read its flags. */
#define ALLOW_THREADS                                                                                        \
    ALLOW_IF_MASKED(clone, 0, CLONE_THREAD | CLONE_NAMESPACE_FLAGS, CLONE_THREAD), ALLOW(set_robust_list),   \
        ALLOW(rseq), ALLOW(sched_getaffinity)

/* For threads and child processes in the caller's namespaces. */
#define ALLOW_FORK                                                                                           \
    ALLOW_IF_MASKED(clone, 0, CLONE_NAMESPACE_FLAGS, 0), ALLOW(set_robust_list), ALLOW(rseq),                \
        ALLOW(sched_getaffinity), ALLOW(wait4), ALLOW(waitid)

/*
 * Sets no_new_privs, and restricts all threads and future children to `rules` plus a base list. The base list
 * covers memory that is not executable, clocks, futexes, the process's own signal handling, and reading,
 * writing, polling and closing open descriptors. A call through the i386 or x32 ABI kills the process.
 * Returns false after fail().
 */
bool allow_only_syscalls(const struct syscall_rule *rules, size_t count);
#define ALLOW_ONLY_SYSCALLS(rules) allow_only_syscalls(rules, sizeof(rules) / sizeof *(rules))

/* An allowlist that a server compiles once for its many short-lived children. */
struct allowlist {
    const struct syscall_rule *rules;
    size_t count;
    struct sock_fprog compiled;
};
#define ALLOWLIST(list) {.rules = list, .count = sizeof(list) / sizeof *(list)}

/* Compiles the list, unless it is compiled already. Returns false after fail(). */
bool compile_allowlist(struct allowlist *list);

/*
 * Like allow_only_syscalls(), for a process with one thread. The process cannot signal itself, because the
 * compiled list does not depend on the PID.
 */
bool install_allowlist(struct allowlist *list);

/* Makes an empty file system the root and working directory. Requires root. Returns false with errno. */
bool chroot_to_empty_file_system(void);

/*
 * Changes the root directory to an empty, read-only file system, and switches to `uid` as user and group,
 * without supplementary groups or capabilities. Requires root and a single thread. Clears the signal that
 * PR_SET_PDEATHSIG has set. Returns false after fail().
 *
 * An open directory still leads out of the new root through "..". A process that keeps a directory open must
 * therefore not be allowed to open files, unless Landlock restricts the process too.
 */
bool enter_empty_root(uid_t uid);
