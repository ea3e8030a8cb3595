/*
 * A seccomp filter that makes the io_uring and Landlock system calls fail with ENOSYS, because CRIU cannot
 * checkpoint either feature.
 *
 * Unlike the allowlists of lib/syscall-filter.c, this filter is not compiled by libseccomp. The agent
 * recognizes the filter by its exact instructions, in processes that may be older than the installed library.
 */
#include "lib/seccomp-filter.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * io_uring and Landlock each have three consecutive system call numbers. i386 uses the same numbers, and the
 * x32 ABI adds X32_BIT.
 */
enum {
    URING_FIRST = SYS_io_uring_setup,
    URING_LAST = SYS_io_uring_register,
    LANDLOCK_FIRST = 444, /* landlock_create_ruleset(2) */
    LANDLOCK_LAST = 446,  /* landlock_restrict_self(2) */
    X32_BIT = 0x40000000
};

/*
 * Probes both features with empty arguments, so that a kernel that supports them creates no ring and no
 * ruleset.
 */
static bool are_syscalls_blocked(void) {
    return syscall(SYS_io_uring_setup, 0, NULL) < 0 && errno == ENOSYS &&
           syscall(LANDLOCK_FIRST, NULL, 0, 0) < 0 && errno == ENOSYS;
}

static const struct sock_filter INSTRUCTIONS[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_STMT(BPF_ALU | BPF_AND | BPF_K, ~(uint32_t)X32_BIT),
    BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, URING_FIRST, 0, 4),
    BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, URING_LAST, 0, 2),
    BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, LANDLOCK_FIRST, 0, 2),
    BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, LANDLOCK_LAST, 1, 0),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
};
enum { INSTRUCTION_COUNT = sizeof INSTRUCTIONS / sizeof *INSTRUCTIONS };

bool install_seccomp_filter(void) {
    struct sock_filter instructions[INSTRUCTION_COUNT];
    const struct sock_fprog filter = {INSTRUCTION_COUNT, instructions};
    memcpy(instructions, INSTRUCTIONS, sizeof instructions);
    if (are_syscalls_blocked()) return false;
    /*
     * Without SPEC_ALLOW, kernels before 5.16 enable slow speculative-execution mitigations for a filtered
     * process.
     */
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0;
}

/* add_key, request_key and keyctl have consecutive numbers, which differ on i386. */
enum { KEYS_FIRST = SYS_add_key, KEYS_LAST = SYS_keyctl, I386_KEYS_FIRST = 286, I386_KEYS_LAST = 288 };

/* Other calls fall through to the instruction after the last one. */
static const struct sock_filter KEYRING_INSTRUCTIONS[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AUDIT_ARCH_I386, 4, 0),
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_STMT(BPF_ALU | BPF_AND | BPF_K, ~(uint32_t)X32_BIT),
    BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, KEYS_FIRST, 0, 5),
    BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, KEYS_LAST, 4, 3),
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, I386_KEYS_FIRST, 0, 2),
    BPF_JUMP(BPF_JMP | BPF_JGT | BPF_K, I386_KEYS_LAST, 1, 0),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
};
enum { KEYRING_INSTRUCTION_COUNT = sizeof KEYRING_INSTRUCTIONS / sizeof *KEYRING_INSTRUCTIONS };

bool install_confinement_filter(void) {
    struct sock_filter instructions[KEYRING_INSTRUCTION_COUNT + INSTRUCTION_COUNT];
    const struct sock_fprog filter = {KEYRING_INSTRUCTION_COUNT + INSTRUCTION_COUNT, instructions};
    memcpy(instructions, KEYRING_INSTRUCTIONS, sizeof KEYRING_INSTRUCTIONS);
    memcpy(instructions + KEYRING_INSTRUCTION_COUNT, INSTRUCTIONS, sizeof INSTRUCTIONS);
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0;
}

bool has_only_krgrun_filter(pid_t pid) {
    struct sock_filter found[BPF_MAXINSNS];
    return ptrace(PTRACE_SECCOMP_GET_FILTER, pid, 0, found) == INSTRUCTION_COUNT &&
           memcmp(found, INSTRUCTIONS, sizeof INSTRUCTIONS) == 0 &&
           ptrace(PTRACE_SECCOMP_GET_FILTER, pid, 1, NULL) < 0 && errno == ENOENT;
}

bool is_seccomp_filter_active(void) {
    return prctl(PR_GET_SECCOMP) == SECCOMP_MODE_FILTER && are_syscalls_blocked();
}
