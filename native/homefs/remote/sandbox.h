/*
 * The holder process, which `krg-homefs remote` forks to build a sandbox and keep its namespaces alive. A
 * sandbox is the environment of one user's migrated processes: a mount namespace whose / is a FUSE mount of
 * the home node's files, and a UTS namespace with the home's host name.
 */
#pragma once
#include "lib/privileges.h"

#include <stdbool.h>
#include <stddef.h>

struct sandbox_config {
    const struct user *user; /* with the IDs that this node's kernel checks */
    /* The IDs inside the user namespace (user-namespace.h), or NULL if the sandbox has no such namespace. */
    const struct user *home_user;
    const char *name;    /* the home node's host name */
    char *const *shared; /* file systems that both nodes mount from the same server */
    size_t shared_count;
    /* For a job with GPUs: the paths of this node's devices and of its driver's libraries. */
    char *const *gpu_devices, *const *gpu_libraries;
    size_t gpu_device_count, gpu_library_count;
    bool has_network; /* the caller has created a network namespace, for krg-netproxy */
    int device;       /* open /dev/fuse, which the holder's parent serves */
    int mounter;      /* the mounter's end of its socket to the holder's parent; see mounter.h */
    int replayer;     /* the replayer's end of such a socket; see replayer.h */
    _Atomic uint32_t *replayer_pid; /* shared memory */
};

/*
 * Forks the holder; call as root. The holder exits when the caller exits or all copies of `*lifeline_fd` are
 * closed. `*status_fd` yields a NUL byte when the sandbox is ready, and otherwise an error message, or
 * nothing if the holder was killed. Returns the holder's PID, or -1.
 */
int start_sandbox_holder(const struct sandbox_config *sandbox, int *lifeline_fd, int *status_fd);
