/*
 * Decides the flock(2) calls that a guest's seccomp filter reports (guests/common/notify-filter.h), on
 * kernels without the hook of flock-hook.h. The kernel performs a call for anything but a directory of
 * homefs. For such a directory, the worker asks homefs to hold the call while the tree returns home
 * (sandbox/homefs/remote/held-calls.h). The creation of a mount namespace is held like a lock on the root
 * directory.
 *
 * Every way to inspect another process's descriptor can block on that process or on its file system, so
 * krg-init inspects none. Each filter has its own worker process, from the first flock(2) until the filter's
 * last process exits. A blocked or flooded worker therefore delays only the locks of one tree.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* The result with which the kernel performs a reported call. Any other result is 0 or an errno value. */
enum { PERFORM_LOCALLY = -1 };

/* One message on the worker's socket. The worker returns each request with `result` set, in any order. */
struct flock_request {
    uint64_t notification;
    pid_t tid;
    int fd, result;
    bool concerns_root; /* clone(2), unshare(2) or chroot(2); `fd` is unused */
};

/*
 * Forks a worker, which exits when the returned socket is closed. Returns -1 on failure. The socket accepts
 * `capacity` unanswered requests without blocking.
 */
int start_flock_worker(int capacity);
