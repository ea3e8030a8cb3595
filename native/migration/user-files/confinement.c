/*
 * The capabilities and system call allowlists of the commands of krg-user-files. See
 * docs/design/privilege-separation.md.
 */
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/sem.h>

/* clang-format off */
static const struct syscall_rule FILE_RULES[] = {
    ALLOW(openat), ALLOW(openat2), ALLOW(newfstatat), ALLOW(sendfile), ALLOW(ftruncate), ALLOW(umask),
    ALLOW(fdatasync), ALLOW_IF(fcntl, 1, F_OFD_SETLK), ALLOW_IF(fcntl, 1, F_OFD_GETLK),
    ALLOW(fgetxattr), ALLOW(fsetxattr), ALLOW(fremovexattr), ALLOW(fchown), ALLOW(fchmod), ALLOW(fstatfs),
};

static const struct syscall_rule SOCKET_RULES[] = {
    ALLOW(getsockopt), ALLOW(setsockopt), ALLOW(bind), ALLOW(connect), ALLOW(shutdown),
};

static const struct syscall_rule HANDOVER_RULES[] = {
    ALLOW(pidfd_open), ALLOW(pidfd_getfd), ALLOW_IF_MASKED(openat, 2, O_ACCMODE | O_CREAT | O_TRUNC, O_RDONLY),
    ALLOW(newfstatat), /* to verify the holder (base/process/process-handle.h) */
    ALLOW(getsockopt), ALLOW(sendmsg), ALLOW(sendto), ALLOW(recvmsg), ALLOW(recvfrom), ALLOW_IF(fcntl, 1, F_OFD_SETLK),
    ALLOW(readlinkat),
};

static const struct syscall_rule SEMAPHORE_RULES[] = {ALLOW_IF(semctl, 2, GETPID)};
/* clang-format on */

static struct {
    uint64_t capabilities;
    struct allowlist allowlist;
} profiles[] = {
    [USER_FILES] = {1 << CAP_DAC_OVERRIDE | 1 << CAP_FOWNER, ALLOWLIST(FILE_RULES)},
    [OPEN_DESCRIPTORS] = {0, ALLOWLIST(SOCKET_RULES)},
    [SOCKET_REPAIR] = {1 << CAP_NET_ADMIN | 1 << CAP_NET_BIND_SERVICE, ALLOWLIST(SOCKET_RULES)},
    [HANDOVER] = {1 << CAP_SYS_PTRACE, ALLOWLIST(HANDOVER_RULES)},
    [SEMAPHORES] = {1 << CAP_IPC_OWNER, ALLOWLIST(SEMAPHORE_RULES)},
};

void compile_allowlists(void) {
    for (size_t i = 0; i < sizeof profiles / sizeof *profiles; i++)
        if (!compile_allowlist(&profiles[i].allowlist)) die(EXIT_REFUSED, "%s", failure());
}

void confine_command(enum command_profile profile) {
    if (!keep_capabilities(profiles[profile].capabilities)) die(EXIT_REFUSED, "cannot drop capabilities: %m");
    if (!install_allowlist(&profiles[profile].allowlist)) die(EXIT_REFUSED, "%s", failure());
}
