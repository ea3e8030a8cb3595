/* The capabilities, Landlock domain and seccomp allowlist of the deputy; see confinement.h. */
#include "guests/deputy/confinement.h"

#include "base/privileges/syscall-filter.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/landlock.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * Root's deputy needs two capabilities to return unread input to another user's pipe. The permitted set
 * stays, because the agent reads the process's credentials from the deputy. The allowlist keeps the deputy
 * from raising its effective set again.
 */
static bool lower_effective_capabilities(void) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    if (syscall(SYS_capget, &head, sets) != 0) return false;
    if (sets[0].effective == 0 && sets[1].effective == 0) return true;
    sets[0].effective &= 1U << CAP_DAC_OVERRIDE | 1U << CAP_SYS_RESOURCE;
    sets[1].effective = 0;
    return syscall(SYS_capset, &head, sets) == 0;
}

static void allow_access(int ruleset, int fd, uint64_t access) {
    const struct landlock_path_beneath_attr rule = {.allowed_access = access, .parent_fd = fd};
    syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
}

/*
 * The deputy reads /proc/1/comm (signals.c) and reopens its own pipes (transport/streams/shared-pipes.c), and
 * a seccomp filter cannot check paths. Landlock denies all other files, and on Linux 6.12 or later also
 * signals to other processes. Landlock does not restrict unnamed pipes. Does nothing on a kernel without
 * Landlock.
 */
static bool restrict_files(const struct streams *streams) {
    enum { SCOPE_VERSION = 6, SCOPE_SIGNAL = 1 << 1 }; /* newer than <linux/landlock.h> may be */
    const uint64_t read_write = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE;
    long version = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
    if (version < 1) return true;
    const struct {
        uint64_t handled_access_fs, handled_access_net, scoped;
    } attributes = {read_write | LANDLOCK_ACCESS_FS_READ_DIR, 0, version >= SCOPE_VERSION ? SCOPE_SIGNAL : 0};
    int ruleset = (int)syscall(SYS_landlock_create_ruleset, &attributes, sizeof attributes, 0);
    if (ruleset < 0) return false;
    int proc = open("/proc", O_PATH | O_CLOEXEC);
    allow_access(ruleset, proc, LANDLOCK_ACCESS_FS_READ_FILE);
    close(proc);
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].io.named_pipe) allow_access(ruleset, streams->channels[i].io.fd, read_write);
    bool ok =
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && syscall(SYS_landlock_restrict_self, ruleset, 0) == 0;
    close(ruleset);
    return ok;
}

bool confine_deputy(const struct streams *streams) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        /* The agent's connection and the channels. */
        ALLOW(accept4), ALLOW_IF_BOTH(getsockopt, 1, SOL_SOCKET, 2, SO_PEERCRED), ALLOW(shutdown),
        ALLOW(recvfrom), ALLOW(sendto), ALLOW(sendmsg), ALLOW(pipe2), ALLOW(tee),
        ALLOW_IF(fcntl, 1, F_GETPIPE_SZ), ALLOW_IF(fcntl, 1, F_SETPIPE_SZ), ALLOW_IF(ioctl, 1, FIONREAD),
        ALLOW_IF_MASKED(openat, 2, ~(O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC), 0),
        /* The terminal. TIOCSTI would type commands into the user's shell. */
        ALLOW_IF(ioctl, 1, TCGETS), ALLOW_IF(ioctl, 1, TCSETS), ALLOW_IF(ioctl, 1, TIOCGWINSZ),
        ALLOW_IF(ioctl, 1, TIOCGPGRP), ALLOW(getpgrp),
        /* Stopping and exiting like the guest. */
        ALLOW(kill), ALLOW(tgkill), ALLOW(rt_sigpending), ALLOW_IF(prctl, 0, PR_SET_DUMPABLE),
        ALLOW_IF_BOTH(prlimit64, 0, 0, 1, RLIMIT_CORE),
        /* Following the guest into its own process group. */
        ALLOW_IF_BOTH(setpgid, 0, 0, 1, 0),
        /* The sentinel and the stream holder. */
        ALLOW_FORK, ALLOW_IF_BOTH(socketpair, 0, AF_UNIX, 1, SOCK_SEQPACKET | SOCK_CLOEXEC),
        ALLOW_IF_BOTH(setsockopt, 1, SOL_SOCKET, 2, SO_RCVTIMEO), ALLOW_IF(prctl, 0, PR_SET_NAME),
        ALLOW_IF(fcntl, 1, F_DUPFD), ALLOW(dup2), ALLOW(close_range), ALLOW(chdir), ALLOW(setsid),
    };
    /* clang-format on */
    return restrict_files(streams) && lower_effective_capabilities() && ALLOW_ONLY_SYSCALLS(RULES);
}
