/*
 * Privilege dropping for krg-homefs and krg-netproxy, which start as root: changes of user, capability sets,
 * and a seccomp filter.
 */
#include "lib/privileges.h"

#include "lib/errors.h"

#include <errno.h>
#include <grp.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

bool read_user(const User *message, struct user *user) {
    /* To setresuid(2), -1 means "unchanged", which would be root. */
    if (message->uid == (uid_t)-1 || message->gid == (gid_t)-1) return fail("invalid user or group ID -1");
    if (message->n_groups > MAX_USER_GROUPS) return fail("too many groups (limit %d)", MAX_USER_GROUPS);
    *user = (struct user){.uid = message->uid, .gid = message->gid, .group_count = message->n_groups};
    for (size_t i = 0; i < message->n_groups; i++) user->groups[i] = message->groups[i];
    return true;
}

bool keep_capabilities(uint64_t capabilities) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2];
    if (syscall(SYS_capget, &head, sets) != 0) return false;
    for (int half = 0; half < 2; half++) {
        uint32_t bits = sets[half].permitted & (uint32_t)(capabilities >> (32 * half));
        sets[half] = (struct __user_cap_data_struct){.effective = bits, .permitted = bits};
    }
    return syscall(SYS_capset, &head, sets) == 0;
}

bool switch_credentials(const struct user *user, uint64_t capabilities) {
    return setgroups(user->group_count, user->groups) == 0 &&
           setresgid(user->gid, user->gid, user->gid) == 0 && prctl(PR_SET_KEEPCAPS, 1) == 0 &&
           setresuid(user->uid, user->uid, user->uid) == 0 && keep_capabilities(capabilities) &&
           prctl(PR_SET_DUMPABLE, 0) == 0;
}

bool restrict_syscalls(bool allow_connect) {
    enum { ALWAYS_DENIED_COUNT = 12, DENIED_COUNT = 14 };
    static const int DENIED_SYSCALLS[DENIED_COUNT] = {
        SYS_execve,      SYS_execveat,       SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev,
        SYS_pidfd_getfd, SYS_io_uring_setup, SYS_keyctl, SYS_request_key,      SYS_bpf,
        SYS_unshare,     SYS_setns,          SYS_socket, SYS_connect};
    struct sock_filter filter[DENIED_COUNT + 6] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AUDIT_ARCH_X86_64, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    };
    int count = allow_connect ? ALWAYS_DENIED_COUNT : DENIED_COUNT, at = 4;
    for (int i = 0; i < count; i++, at++)
        filter[at] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)DENIED_SYSCALLS[i],
                                                  (uint8_t)(count - i), 0);
    filter[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    filter[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM);
    const struct sock_fprog program = {(unsigned short)at, filter};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &program) == 0;
}
