/*
 * A seccomp filter that reports some or all of these calls of a guest to krg-init (guests/init/kill-relay.h):
 *
 * - kill(2), if the PID may belong to a process on another node. The guests' PID namespace lacks those
 *   processes, so the kernel would fail with ESRCH.
 * - flock(2), except for unlocking. The kernel would grant a lock on a directory without asking the home node
 *   (guests/init/flock-worker.h), and a filter cannot tell a directory from a file.
 * - clone(2) and unshare(2) with CLONE_NEWNS, so that the tree returns home first. The kernel detaches a
 *   mount on homefs when a lookup of an ancestor fails, so a process could remove the mounts that confine
 *   that process. A filter cannot read the flags of clone3(2), and therefore also denies new mounts.
 * - chroot(2), for the same purpose. Homefs shows a bind mount and its source as one directory, through which
 * a process could leave the new root directory.
 *
 * The filter is the guest's oldest. The filter never leaves the node: the agent removes the filter from the
 * images, and the next shim installs a new one.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>

/* Returns whether the kernel can install the filter. A container's filter with a listener prevents that. */
bool can_install_notify_filter(void);

/*
 * Installs the filter for this process and its descendants, and passes the filter's listener to krg-init.
 * Requires root. Returns false with errno, after which the process must not become a guest.
 */
bool install_notify_filter(const NotifyFilter *spec);
