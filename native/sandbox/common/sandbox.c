/*
 * Enters a sandbox: the mount, UTS and network namespaces in which a migrated process sees the files and
 * network of its home node.
 */
#include "sandbox/common/sandbox.h"

#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Start times have a resolution of 10 ms, within which a user's process could take over the PID. */
static bool belongs_to_root(const struct process_handle *process) {
    char status[1024];
    return read_process_text(process, "status", status, sizeof status) &&
           strstr(status, "\nUid:\t0\t0\t0\t0\n") != NULL;
}

int open_expected_holder_file(const struct process_ref *holder, const char *name, int flags) {
    struct process_handle process = {.pidfd = -1, .directory = -1};
    /* The start time is compared first, so that the failure is described here and not by open_process(). */
    bool is_holder = holder != NULL && has_start_ticks(holder->pid, holder->start_ticks) &&
                     open_process(&process, *holder) && belongs_to_root(&process);
    int fd = is_holder ? openat(process.directory, name, flags | O_CLOEXEC) : -1;
    close_process(&process);
    if (is_holder) return fd;
    fail("the sandbox has ended");
    errno = ESRCH;
    return -1;
}

int open_holder_file(const char *holder, const char *name, int flags) {
    struct process_ref ref;
    bool is_valid = parse_process_ref((pid_t)strtol(holder, NULL, 10), holder, &ref);
    return open_expected_holder_file(is_valid ? &ref : NULL, name, flags);
}

bool open_sandbox_namespaces(const char *holder, int namespace_fds[SANDBOX_NS_COUNT]) {
    static const char *const NAMESPACE_NAMES[SANDBOX_NS_COUNT] = {"ns/mnt", "ns/uts", "ns/net"};
    for (int i = 0; i < SANDBOX_NS_COUNT; i++) {
        namespace_fds[i] = open_holder_file(holder, NAMESPACE_NAMES[i], O_RDONLY);
        if (namespace_fds[i] < 0) return false;
    }
    return true;
}

bool enter_sandbox(const char *holder) {
    int namespace_fds[SANDBOX_NS_COUNT];
    /* Join the mount namespace last, because /proc is the sandbox's from then on. */
    bool ok = open_sandbox_namespaces(holder, namespace_fds);
    for (int i = SANDBOX_NS_COUNT - 1; ok && i >= 0; i--)
        ok = setns(namespace_fds[i], 0) == 0 && close(namespace_fds[i]) == 0;
    return ok || fail("cannot enter the sandbox: %s", strerror(errno));
}

bool enter_mapped_sandbox(const char *holder) {
    int fd = open_holder_file(holder, "ns/user", O_RDONLY);
    if (fd < 0) return fail("cannot enter the sandbox: %s", strerror(errno));
    /* The user namespace comes last, because it takes away the capabilities for joining the others. */
    return enter_sandbox(holder) && ((setns(fd, CLONE_NEWUSER) == 0 && close(fd) == 0) ||
                                     fail("cannot enter the user namespace: %s", strerror(errno)));
}
