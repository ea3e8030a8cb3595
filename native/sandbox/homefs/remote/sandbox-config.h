/* The description from which the holder (sandbox.h) and the mounter (mounter.h) build a sandbox. */
#pragma once
#include "base/privileges/privileges.h"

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
