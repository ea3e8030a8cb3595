/*
 * Enters a sandbox: the mount, UTS and network namespaces in which a migrated process sees the files and
 * network of its home node.
 */
#include "lib/sandbox.h"

#include "lib/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

bool open_sandbox_namespaces(const char *pid, int namespace_fds[SANDBOX_NS_COUNT]) {
    static const char *const NAMESPACE_NAMES[SANDBOX_NS_COUNT] = {"mnt", "uts", "net"};
    char path[64];
    for (int i = 0; i < SANDBOX_NS_COUNT; i++) {
        snprintf(path, sizeof path, "/proc/%.12s/ns/%s", pid, NAMESPACE_NAMES[i]);
        namespace_fds[i] = open(path, O_RDONLY | O_CLOEXEC);
        if (namespace_fds[i] < 0) return false;
    }
    return true;
}

bool enter_sandbox(const char *pid) {
    int namespace_fds[SANDBOX_NS_COUNT];
    /* Join the mount namespace last, because /proc is the sandbox's from then on. */
    bool ok = open_sandbox_namespaces(pid, namespace_fds);
    for (int i = SANDBOX_NS_COUNT - 1; ok && i >= 0; i--)
        ok = setns(namespace_fds[i], 0) == 0 && close(namespace_fds[i]) == 0;
    return ok || fail("cannot enter the sandbox: %s", strerror(errno));
}

bool enter_sandbox_ipc(const char *pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%.12s/ns/ipc", pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd >= 0 && setns(fd, CLONE_NEWIPC) == 0 && close(fd) == 0;
}
