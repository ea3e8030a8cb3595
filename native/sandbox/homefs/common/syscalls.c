/* The system call allowlists of the processes of krg-homefs. See syscalls.h. */
#include "sandbox/homefs/common/syscalls.h"

#include "base/privileges/syscall-filter.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* clang-format off */
/* The supervisor (sandbox/common/supervisor.h), and the connections to the agent and to the other end. */
#define ALLOW_SUPERVISED_ENDPOINT                                                                              \
    ALLOW_FORK, ALLOW(rt_sigtimedwait), ALLOW(close_range), ALLOW(sysinfo), ALLOW(accept4), ALLOW(getsockopt), \
    ALLOW(setsockopt), ALLOW(shutdown), ALLOW(recvfrom), ALLOW(recvmsg), ALLOW(sendmsg),                       \
    ALLOW_IF(sendto, 5, 0)

static const struct syscall_rule SERVER_RULES[] = {
    ALLOW_SUPERVISED_ENDPOINT,
    ALLOW(epoll_create1), ALLOW(epoll_ctl), ALLOW(timerfd_create), ALLOW(timerfd_settime), ALLOW(alarm), ALLOW(pause),
    ALLOW_IF(prlimit64, 0, 0), ALLOW(dup), ALLOW(dup3),
    /* Names. */
    ALLOW(openat), ALLOW(openat2), ALLOW(getdents64), ALLOW(readlink), ALLOW(readlinkat), ALLOW(mkdir), ALLOW(mkdirat),
    ALLOW(mknodat), ALLOW(linkat), ALLOW(symlinkat), ALLOW(unlinkat), ALLOW(rmdir), ALLOW(renameat),
    ALLOW(renameat2),
    /* Attributes. */
    ALLOW(newfstatat), ALLOW(statx), ALLOW(fstatfs), ALLOW(faccessat2), ALLOW(chmod), ALLOW(fchmodat),
    ALLOW(fchownat), ALLOW(utimensat), ALLOW(getxattr), ALLOW(listxattr), ALLOW(setxattr), ALLOW(removexattr),
    /* Contents. */
    ALLOW(pread64), ALLOW(pwrite64), ALLOW(pwritev2), ALLOW(truncate), ALLOW(ftruncate), ALLOW(fallocate),
    ALLOW(copy_file_range), ALLOW(fsync), ALLOW(fdatasync),
    /* Locks and cache invalidation. */
    ALLOW(flock), ALLOW_IF(fcntl, 1, F_OFD_SETLK), ALLOW_IF(fcntl, 1, F_OFD_GETLK), ALLOW(fanotify_mark),
    ALLOW(name_to_handle_at), ALLOW_IF(ioctl, 1, FIONREAD),
    /* Finds the writers of a file before a rollback. */
    ALLOW_IF(fcntl, 1, F_SETLEASE),
    /* The connections to the holders of busy programs. */
    ALLOW_IF_BOTH(socketpair, 0, AF_UNIX, 1, SOCK_SEQPACKET | SOCK_CLOEXEC),
};

static const struct syscall_rule CLIENT_RULES[] = {
    ALLOW_SUPERVISED_ENDPOINT,
    ALLOW_IF(socket, 0, AF_INET), ALLOW_IF(socket, 0, AF_INET6), ALLOW(connect), ALLOW(mlockall), ALLOW(pread64),
    /* The state of the processes that make requests. */
    ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY), ALLOW_IF(kill, 1, 0),
};

static const struct syscall_rule SHIELD_HELPER_RULES[] = {
    ALLOW(recvmsg), ALLOW(sendmsg), ALLOW(statx), ALLOW(dup), ALLOW(open_tree),
    ALLOW(move_mount), ALLOW(umount2),
};

static const struct syscall_rule BUSY_HELPER_RULES[] = {
    ALLOW_FORK, ALLOW(recvmsg), ALLOW(sendmsg), ALLOW_IF_BOTH(prctl, 0, PR_SET_MM, 1, PR_SET_MM_MAP),
};

static const struct syscall_rule WATCH_SCANNER_RULES[] = {
    ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY), ALLOW(getdents64), ALLOW(newfstatat),
};

static const struct syscall_rule REPLAYER_RULES[] = {
    ALLOW(setresuid), ALLOW(chdir), ALLOW(statx), ALLOW(openat), ALLOW(open_by_handle_at), ALLOW(utimensat),
    ALLOW(mkdirat), ALLOW_IF(mknodat, 2, S_IFREG), ALLOW(unlinkat), ALLOW(renameat),
};

static const struct syscall_rule MOUNTER_RULES[] = {
    ALLOW(recvmsg), ALLOW(sendmsg), ALLOW(dup), ALLOW(dup2), ALLOW(setresuid), ALLOW_IF(setns, 1, CLONE_NEWNS),
    ALLOW(openat), ALLOW(openat2), ALLOW(open_by_handle_at), ALLOW(statx), ALLOW(readlinkat), ALLOW(mkdirat),
    ALLOW(fchdir), ALLOW(fsopen), ALLOW(fspick), ALLOW(fsconfig), ALLOW(fsmount), ALLOW(open_tree), ALLOW(move_mount),
    ALLOW(mount_setattr),
    /* The last MAPPED_MOUNTER_RULE_COUNT rules are for remote/user-namespace.c. */
    ALLOW_IF(clone, 0, CLONE_FILES), ALLOW_IF(setns, 1, CLONE_NEWUSER), ALLOW_IF(unshare, 0, CLONE_NEWNS),
    ALLOW(dup3), ALLOW(wait4),
};
enum { MAPPED_MOUNTER_RULE_COUNT = 5 };
/* clang-format on */

bool allow_shield_helper_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(SHIELD_HELPER_RULES);
}

bool allow_busy_helper_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(BUSY_HELPER_RULES);
}

bool allow_watch_scanner_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(WATCH_SCANNER_RULES);
}

bool allow_replayer_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(REPLAYER_RULES);
}

bool allow_mounter_syscalls(bool is_mapped) {
    size_t count = sizeof MOUNTER_RULES / sizeof *MOUNTER_RULES;
    return allow_only_syscalls(MOUNTER_RULES, is_mapped ? count : count - MAPPED_MOUNTER_RULE_COUNT);
}

/* clang-format off */
static const struct syscall_rule HOME_MAPPING_HELPER_RULES[] = {
    ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY), ALLOW(getdents64), ALLOW(getppid),
    ALLOW(statx), ALLOW_FORK, ALLOW(setitimer),
};

static const struct syscall_rule REMOTE_MAPPING_HELPER_RULES[] = {
    ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY),
    ALLOW(pidfd_open), ALLOW_IF(pidfd_getfd, 1, STDERR_FILENO),
};
/* clang-format on */

bool allow_mapping_helper_syscalls(bool is_home) {
    return is_home ? ALLOW_ONLY_SYSCALLS(HOME_MAPPING_HELPER_RULES)
                   : ALLOW_ONLY_SYSCALLS(REMOTE_MAPPING_HELPER_RULES);
}

bool allow_server_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(SERVER_RULES);
}

bool allow_client_syscalls(void) {
    return ALLOW_ONLY_SYSCALLS(CLIENT_RULES);
}

bool allow_holder_syscalls(void) {
    static const struct syscall_rule RULES[] = {ALLOW(dup2), ALLOW(close_range), ALLOW(recvmsg)};
    return ALLOW_ONLY_SYSCALLS(RULES);
}
