/*
 * Confinement of processes that parse data from other nodes: an unprivileged UID, an empty root directory,
 * and a seccomp allowlist that libseccomp compiles.
 */
#include "base/privileges/syscall-filter.h"

#include "base/privileges/exempt-mounts.h"
#include "base/privileges/privileges.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifdef __SANITIZE_ADDRESS__
static const bool IS_SANITIZED = true;
#else
static const bool IS_SANITIZED = false;
#endif

/* clang-format off */
static const struct syscall_rule BASE_RULES[] = {
    /* Open descriptors. glibc implements fstat(3) with newfstatat(2). F_SETOWN could signal other processes. */
    ALLOW(read), ALLOW(readv), ALLOW(write), ALLOW(writev), ALLOW(lseek), ALLOW(close), ALLOW(poll), ALLOW(ppoll),
    ALLOW(fstat), ALLOW_IF(newfstatat, 3, AT_EMPTY_PATH),
    ALLOW_IF(fcntl, 1, F_GETFD), ALLOW_IF(fcntl, 1, F_SETFD), ALLOW_IF(fcntl, 1, F_GETFL),
    ALLOW_IF(fcntl, 1, F_SETFL),
    /* Memory. qsort(3) asks for the size of the RAM. */
    ALLOW(brk), ALLOW(munmap), ALLOW(mremap), ALLOW(madvise), ALLOW(sysinfo),
    ALLOW_IF_MASKED(mmap, 2, PROT_EXEC, 0), ALLOW_IF_MASKED(mprotect, 2, PROT_EXEC, 0),
    /* Time and waiting. */
    ALLOW(clock_gettime), ALLOW(gettimeofday), ALLOW(time), ALLOW(nanosleep), ALLOW(clock_nanosleep), ALLOW(futex),
    ALLOW(sched_yield), ALLOW(restart_syscall),
    /* The process itself. */
    ALLOW(getpid), ALLOW(gettid), ALLOW(getuid), ALLOW(geteuid), ALLOW(getgid), ALLOW(getegid), ALLOW(getrandom),
    ALLOW(rt_sigaction), ALLOW(rt_sigprocmask), ALLOW(rt_sigreturn), ALLOW(sigaltstack), ALLOW(exit),
    ALLOW(exit_group),
};

/* The sanitizers read /proc and the program's symbols, write report files, and trace threads to find leaks. */
static const struct syscall_rule SANITIZER_RULES[] = {
    ALLOW(open), ALLOW(openat), ALLOW(stat), ALLOW(newfstatat), ALLOW(readlink), ALLOW(getdents), ALLOW(getdents64),
    ALLOW(mkdir), ALLOW(pipe), ALLOW(pipe2), ALLOW(ioctl), ALLOW(prctl), ALLOW(prlimit64), ALLOW(getrlimit),
    ALLOW(getppid), ALLOW(ptrace), ALLOW_FORK,
};
/* clang-format on */

/* Like all libseccomp functions, this function returns 0 or a negative errno value. */
static int add_rules(scmp_filter_ctx filter, const struct syscall_rule *rules, size_t count) {
    enum { MAX_CONDITIONS = sizeof rules->conditions / sizeof *rules->conditions };
    int result = 0;
    for (const struct syscall_rule *rule = rules; result == 0 && rule < rules + count; rule++) {
        struct scmp_arg_cmp comparisons[MAX_CONDITIONS];
        unsigned used = 0;
        for (const struct syscall_condition *at = rule->conditions; at < rule->conditions + MAX_CONDITIONS;
             at++)
            if (at->mask != 0)
                comparisons[used++] =
                    (struct scmp_arg_cmp){at->argument, SCMP_CMP_MASKED_EQ, at->mask, at->value};
        result = seccomp_rule_add_array(filter, SCMP_ACT_ALLOW, rule->number, used, comparisons);
    }
    return result;
}

static int set_attributes(scmp_filter_ctx filter) {
    static const struct {
        enum scmp_filter_attr name;
        uint32_t value;
    } ATTRIBUTES[] = {
        {SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_KILL_PROCESS}, /* also applies to x32 */
        {SCMP_FLTATR_CTL_NNP, 1},
        {SCMP_FLTATR_CTL_TSYNC, 1},
        {SCMP_FLTATR_API_SYSRAWRC, 1},
        /* The boot option spec_store_bypass_disable=seccomp would otherwise slow the process down. */
        {SCMP_FLTATR_CTL_SSB, 1},
    };
    int result = 0;
    for (size_t i = 0; result == 0 && i < sizeof ATTRIBUTES / sizeof *ATTRIBUTES; i++)
        result = seccomp_attr_set(filter, ATTRIBUTES[i].name, ATTRIBUTES[i].value);
    return result;
}

static bool allows_clone(const struct syscall_rule *rules, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (rules[i].number == __SNR_clone) return true;
    return false;
}

/*
 * glibc tries clone3(2) for every new thread before it falls back to clone(2). To keep those attempts out of
 * the kernel's log, a filter that does not log denies clone3(2), and the allowlist lets the call pass.
 */
static int deny_clone3_silently(scmp_filter_ctx allowlist) {
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    int result = filter == NULL ? -ENOMEM : set_attributes(filter);
    if (result == 0) result = seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), __SNR_clone3, 0);
    if (result == 0) result = seccomp_load(filter);
    seccomp_release(filter);
    return result == 0 ? seccomp_rule_add(allowlist, SCMP_ACT_ALLOW, __SNR_clone3, 0) : result;
}

static int add_allowlist(scmp_filter_ctx filter, const struct syscall_rule *rules, size_t count) {
    int result = filter == NULL ? -ENOMEM : set_attributes(filter);
    if (result == 0) result = add_rules(filter, BASE_RULES, sizeof BASE_RULES / sizeof *BASE_RULES);
    if (result == 0) result = add_rules(filter, rules, count);
    if (result == 0 && IS_SANITIZED)
        result = add_rules(filter, SANITIZER_RULES, sizeof SANITIZER_RULES / sizeof *SANITIZER_RULES);
    return result;
}

static bool fail_to_install(int error) {
    return fail("cannot install the system call allowlist: %s. krg needs a kernel with CONFIG_SECCOMP_FILTER",
                strerror(error));
}

bool allow_only_syscalls(const struct syscall_rule *rules, size_t count) {
    const struct syscall_rule own_signals[] = {ALLOW_IF(tgkill, 0, getpid()), ALLOW_IF(kill, 0, getpid())};
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ERRNO(ENOSYS));
    int result = add_allowlist(filter, rules, count);
    if (result == 0) result = seccomp_attr_set(filter, SCMP_FLTATR_CTL_LOG, 1);
    if (result == 0 && allows_clone(rules, count)) result = deny_clone3_silently(filter);
    if (result == 0) result = add_rules(filter, own_signals, sizeof own_signals / sizeof *own_signals);
    if (result == 0) result = seccomp_load(filter);
    seccomp_release(filter);
    return result == 0 || fail_to_install(-result);
}

bool compile_allowlist(struct allowlist *list) {
    if (list->compiled.len > 0) return true;
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ERRNO(ENOSYS));
    int file = memfd_create("allowlist", MFD_CLOEXEC);
    int result = file < 0 ? -errno : add_allowlist(filter, list->rules, list->count);
    if (result == 0) result = seccomp_export_bpf(filter, file);
    const off_t size = lseek(file, 0, SEEK_CUR);
    struct sock_filter *instructions = result == 0 ? malloc((size_t)size) : NULL;
    if (instructions != NULL && pread(file, instructions, (size_t)size, 0) == size)
        list->compiled =
            (struct sock_fprog){(unsigned short)((size_t)size / sizeof *instructions), instructions};
    seccomp_release(filter);
    close(file);
    return list->compiled.len > 0 || fail_to_install(result == 0 ? errno : -result);
}

bool install_allowlist(struct allowlist *list) {
    const unsigned long flags = SECCOMP_FILTER_FLAG_LOG | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    if (!compile_allowlist(list)) return false;
    return (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
            syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &list->compiled) == 0) ||
           fail_to_install(errno);
}

/* The file system is mounted nowhere, so no other process can reach it, and it ends with its last user. */
bool chroot_to_empty_file_system(void) {
    int context = (int)syscall(SYS_fsopen, "tmpfs", FSOPEN_CLOEXEC);
    if (context < 0) return false;
    int root = syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0
                   ? (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, MOUNT_ATTR_RDONLY)
                   : -1;
    bool has_entered = root >= 0 && fchdir(root) == 0 && exempt_chroot(".") == 0;
    close(context);
    if (root >= 0) close(root);
    return has_entered;
}

bool enter_empty_root(uid_t uid) {
    const struct user user = {.uid = uid, .gid = uid};
    /* The sanitizers cannot report without /proc and the program's file. */
    if (!IS_SANITIZED && !chroot_to_empty_file_system())
        return fail("cannot enter an empty root directory: %m");
    return switch_credentials(&user, 0) || fail("cannot switch to uid %u: %m", uid);
}
