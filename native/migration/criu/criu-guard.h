/*
 * The guard of a restore that runs with a user's credentials. The user controls that CRIU, and can therefore
 * keep CRIU's capability or its raised resource limits in any process that CRIU creates. The guard is a root
 * process that kills such processes once CRIU has exited. See docs/design/unprivileged-criu.md.
 */
#pragma once
#include <stdbool.h>
#include <sys/resource.h>
#include <sys/types.h>

/* The hard limits that the restored processes may have, indexed by resource as in getrlimit(2). */
struct hard_limits {
    rlim_t values[RLIM_NLIMITS];
};

/*
 * Starts the guard for the calling process, which is about to execute CRIU. The caller must have created a
 * time namespace for its children, by which the guard recognizes CRIU's descendants. The guard stays in the
 * caller's current cgroup. Returns false with errno.
 *
 * @param timeout_ms how long CRIU may run; -1 if CRIU's parent enforces a timeout
 */
bool start_criu_guard(uid_t uid, const struct hard_limits *limits, int timeout_ms);
