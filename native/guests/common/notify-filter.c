/* Builds and installs the seccomp filter of a guest. See notify-filter.h. */
#include "guests/common/notify-filter.h"

#include "base/io/passed-descriptor.h"
#include "base/io/root-socket.h"
#include "base/privileges/exempt-mounts.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    PID_LIMIT = 4194304,
    MAX_LOCAL_PIDS = 1100,       /* the largest tree and its parent */
    WAIT_KILLABLE_RECV = 1 << 5, /* once krg-init has received a call, only a fatal signal interrupts it */
    CONNECT_ATTEMPTS = 2000,
    CONNECT_RETRY_MS = 5,
};

#define LOAD(member) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, member))
#define ALLOW_CALL BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define REPORT_CALL BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)
#define DENY_CALL BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)
#define ALLOW_IF(comparison, value) BPF_JUMP(BPF_JMP | comparison | BPF_K, value, 0, 1), ALLOW_CALL
#define ALLOW_UNLESS(comparison, value) BPF_JUMP(BPF_JMP | comparison | BPF_K, value, 1, 0), ALLOW_CALL

/*
 * Returns the listener (0 without one), or -1. A signal can interrupt a reported call before krg-init has
 * received the call, so the filter itself allows the calls for the PIDs that are known to be local.
 */
static int load_filter(const NotifyFilter *spec, bool has_listener) {
    const struct sock_filter head[] = {
        LOAD(arch),
        ALLOW_UNLESS(BPF_JEQ, AUDIT_ARCH_X86_64),
        LOAD(nr),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_unshare, 0, 7),
        LOAD(args[0]),
        ALLOW_UNLESS(BPF_JSET, spec->guards_mounts && has_listener ? CLONE_NEWNS : 0),
        LOAD(args[5]),
        ALLOW_IF(BPF_JEQ, MOUNT_EXEMPTION),
        REPORT_CALL,
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_chroot, 0, 7),
        BPF_STMT(BPF_LD | BPF_IMM, spec->guards_mounts != 0),
        ALLOW_IF(BPF_JEQ, 0),
        LOAD(args[5]),
        ALLOW_IF(BPF_JEQ, MOUNT_EXEMPTION),
        BPF_STMT(BPF_RET | BPF_K, has_listener ? SECCOMP_RET_USER_NOTIF : SECCOMP_RET_ERRNO | EPERM),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mount, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_move_mount, 0, 7),
        BPF_STMT(BPF_LD | BPF_IMM, spec->guards_mounts != 0),
        ALLOW_IF(BPF_JEQ, 0),
        LOAD(args[5]),
        ALLOW_IF(BPF_JEQ, MOUNT_EXEMPTION),
        DENY_CALL,
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_flock, 0, 4),
        LOAD(args[1]),
        ALLOW_UNLESS(BPF_JSET, spec->reports_flock ? LOCK_SH | LOCK_EX : 0),
        REPORT_CALL,
        ALLOW_UNLESS(BPF_JEQ, SYS_kill),
        BPF_STMT(BPF_LD | BPF_IMM, spec->reports_kill != 0),
        ALLOW_IF(BPF_JEQ, 0),
        LOAD(args[0]), /* the low half; as an unsigned number, a process group exceeds the limit */
        ALLOW_UNLESS(BPF_JGT, 1),
        ALLOW_IF(BPF_JGE, PID_LIMIT),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, spec->first_guest_pid, 0, 2),
        ALLOW_UNLESS(BPF_JGT, spec->last_guest_pid),
    };
    static struct sock_filter code[sizeof head / sizeof *head + 2 * MAX_LOCAL_PIDS + 1];
    struct sock_fprog program = {sizeof head / sizeof *head, code};
    memcpy(code, head, sizeof head);
    for (size_t i = 0; i < spec->n_local_pids && i < MAX_LOCAL_PIDS; i++, program.len += 2) {
        const struct sock_filter rule[] = {ALLOW_IF(BPF_JEQ, spec->local_pids[i])};
        memcpy(code + program.len, rule, sizeof rule);
    }
    code[program.len++] = (struct sock_filter)REPORT_CALL;
    const unsigned flags = SECCOMP_FILTER_FLAG_SPEC_ALLOW |
                           (has_listener ? SECCOMP_FILTER_FLAG_NEW_LISTENER | WAIT_KILLABLE_RECV : 0);
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}

bool can_install_notify_filter(void) {
    int status = 1;
    const pid_t child = fork();
    if (child == 0) _exit(load_filter(CONTROL(notify_filter, .n_local_pids = 0), true) < 0);
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

/* The socket's backlog is full while many trees arrive at once. */
static int connect_to_init(const char *address) {
    int socket;
    for (int attempt = 0;
         (socket = connect_to_root(address)) < 0 && errno == EAGAIN && attempt < CONNECT_ATTEMPTS; attempt++)
        poll(NULL, 0, CONNECT_RETRY_MS);
    return socket;
}

/* Without a listener, the reported calls would fail with ENOSYS, so krg-init must confirm the receipt. */
static bool pass_listener(int socket, int listener) {
    char byte = 0;
    if (send_once_accepted(socket, &byte, sizeof byte, listener) != 0) return false;
    while (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, -1) < 0) continue;
    errno = ECONNRESET;
    return read(socket, &byte, sizeof byte) == sizeof byte;
}

bool install_notify_filter(const NotifyFilter *spec) {
    if (spec->address == NULL) return load_filter(spec, false) == 0;
    const int listener = load_filter(spec, true);
    const int socket = listener < 0 ? -1 : connect_to_init(spec->address);
    if (socket < 0 || !pass_listener(socket, listener)) return false;
    close(socket);
    close(listener);
    return true;
}
