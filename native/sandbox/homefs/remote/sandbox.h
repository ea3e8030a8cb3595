/*
 * The holder process, which `krg-homefs remote` forks to build a sandbox and keep its namespaces alive. A
 * sandbox is the environment of one user's migrated processes: a mount namespace whose / is a FUSE mount of
 * the home node's files, and a UTS namespace with the home's host name.
 */
#pragma once
#include "sandbox/homefs/remote/sandbox-config.h"

/*
 * Forks the holder; call as root. The holder exits when the caller exits or all copies of `*lifeline_fd` are
 * closed. `*status_fd` yields a NUL byte when the sandbox is ready, and otherwise an error message, or
 * nothing if the holder was killed. Returns the holder's PID, or -1.
 */
int start_sandbox_holder(const struct sandbox_config *sandbox, int *lifeline_fd, int *status_fd);
