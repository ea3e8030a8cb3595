/*
 * The lease of a fault-tolerant job. The home node restarts such a job from a checkpoint when it loses
 * contact with the remote node. To prevent two running copies, the shim on the remote node lets the job run
 * only while the home node keeps renewing the lease.
 */
#pragma once
#include "base/agent/frames.h"

#include <stdbool.h>

/* Times are in milliseconds of CLOCK_BOOTTIME, which keeps advancing while the machine is suspended. */
struct lease {
    bool granted;
    bool frozen;
    int timer; /* timerfd that fires at `expires_ms`; 0: not yet created */
    long long expires_ms, next_renewal_ms;
    long long renew_interval_ms; /* 0: the home node expects no renewal requests */
};

/*
 * Handles a LEASE frame, which carries a timestamp and the durations. A timestamp of 0 tells the shim to
 * start requesting renewals. Any other timestamp echoes a request and extends the lease from the time of that
 * request.
 */
void lease_handle(struct lease *lease, const struct frame *frame);

/* Freezes the job if the lease has expired. */
void lease_enforce(struct lease *lease);

/*
 * Lifts the lease's freeze, because CRIU would wait for the frozen cgroup. The agent must have frozen the
 * parent cgroup, and must not thaw that cgroup before the next lease_enforce().
 */
void lease_yield_to_dump(struct lease *lease);

/* Queues a renewal request if one is due. Call only while the link to the home node is up. */
void lease_renew(struct lease *lease, struct connection *connection);

/* Returns the milliseconds until the next renewal request, or -1 if the job uses no lease. */
int lease_timeout_ms(const struct lease *lease);

/* Returns true if the shim may block for this long without missing the lease's expiry. */
bool lease_outlasts(const struct lease *lease, long long duration_ms);
