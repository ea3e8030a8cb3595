/*
 * A seccomp filter that makes the io_uring and Landlock system calls fail with ENOSYS, because CRIU cannot
 * checkpoint either feature.
 *
 * libseccomp compiles the instructions at build time (migration/filters/generate.c).
 */
#include "migration/common/seccomp-filter.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The generated header needs <linux/filter.h>. */
#include "seccomp-instructions.h"

/*
 * Probes both features with empty arguments, so that a kernel that supports them creates no ring and no
 * ruleset.
 */
static bool are_syscalls_blocked(void) {
    return syscall(SYS_io_uring_setup, 0, NULL) < 0 && errno == ENOSYS &&
           syscall(SYS_landlock_create_ruleset, NULL, 0, 0) < 0 && errno == ENOSYS;
}

static bool install(const struct sock_filter *instructions, size_t size) {
    const struct sock_fprog filter = {(unsigned short)(size / sizeof *instructions),
                                      (void *)(uintptr_t)instructions};
    /*
     * Without SPEC_ALLOW, the boot option spec_store_bypass_disable=seccomp slows a filtered process down.
     */
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0;
}

bool install_seccomp_filter(void) {
    return !are_syscalls_blocked() && install(KRGRUN_FILTER, sizeof KRGRUN_FILTER);
}

bool has_only_krgrun_filter(pid_t pid, long skipped) {
    struct sock_filter found[BPF_MAXINSNS];
    return ptrace(PTRACE_SECCOMP_GET_FILTER, pid, skipped, found) == sizeof KRGRUN_FILTER / sizeof *found &&
           memcmp(found, KRGRUN_FILTER, sizeof KRGRUN_FILTER) == 0 &&
           ptrace(PTRACE_SECCOMP_GET_FILTER, pid, skipped + 1, NULL) < 0 && errno == ENOENT;
}

bool is_seccomp_filter_active(void) {
    return prctl(PR_GET_SECCOMP) == SECCOMP_MODE_FILTER && are_syscalls_blocked();
}
