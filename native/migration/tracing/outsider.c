/* Creates the process outside every Landlock domain of a user. See outsider.h. */
#include "migration/tracing/outsider.h"

#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <linux/capability.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

/*
 * Just before the process exits, a confined service with the same credentials can trace the process and
 * follow its links in /proc. The process therefore first gives up the node's files and nearly all system
 * calls.
 */
_Noreturn static void exit_as_user(uid_t uid, gid_t gid, uint64_t capabilities) {
    static const struct syscall_rule RULES[] = {ALLOW(setresgid), ALLOW(setresuid), ALLOW(capset),
                                                ALLOW_IF(prctl, 0, PR_SET_DUMPABLE)};
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct own[2] = {{0}};
    syscall(SYS_capget, &header, own);
    struct __user_cap_data_struct kept[2] = {
        {.permitted = own[0].permitted & (uint32_t)capabilities},
        {.permitted = own[1].permitted & (uint32_t)(capabilities >> 32)}};
    close_from(0);
    _exit(!chroot_to_empty_file_system() || !ALLOW_ONLY_SYSCALLS(RULES) || setresgid(gid, gid, gid) != 0 ||
          setresuid(uid, uid, uid) != 0 || syscall(SYS_capset, &header, kept) != 0 ||
          prctl(PR_SET_DUMPABLE, 1) != 0);
}

pid_t create_outsider(uid_t uid, gid_t gid, uint64_t capabilities) {
    siginfo_t exit_info;
    const pid_t pid = fork();
    if (pid < 0) return fail("cannot start a process in its PID namespace: %m"), -1;
    if (pid == 0) exit_as_user(uid, gid, uid == 0 ? capabilities : 0);
    if (waitid(P_PID, (id_t)pid, &exit_info, WEXITED | WNOWAIT) == 0 && exit_info.si_status == 0) return pid;
    kill(pid, SIGKILL);
    return fail("cannot start a process with its credentials"), -1;
}
