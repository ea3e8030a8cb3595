/*
 * Lets a user's CRIU attach to a frozen tree if kernel.yama.ptrace_scope is 1. Yama then admits only an
 * ancestor, a holder of CAP_SYS_PTRACE, or a descendant of the process that the tracee has named with
 * PR_SET_PTRACER. A root helper therefore makes each process in the freezer cgroup name krg-criu-worker. See
 * docs/design/unprivileged-criu.md.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/*
 * Forks the helper if the scope is 1, or if a test has set KRG_ASSUME_YAMA. Call before dropping privileges.
 * The helper keeps `freezer_fd`, to which a request may refer. `uid` is CRIU's user. Exits on failure.
 */
void start_yama_helper(int freezer_fd, uid_t uid);

/*
 * Runs the helper, if there is one, on the freezer cgroup of the agent's `request` for CRIU. Leaves the
 * cgroup frozen. Returns false after fail().
 */
bool permit_tracing(const void *request, size_t size);
