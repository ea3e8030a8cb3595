/*
 * The remote node's side of the lease of a fault-tolerant job. The shim (the job's parent on this node)
 * freezes the job unless the home node keeps renewing the lease. The home node can then restart the job
 * elsewhere after a partition. agent/migration/protocol/lease.ts explains why the durations ensure that two
 * copies never run concurrently.
 */
#include "guests/shim/lease.h"

#include "base/agent/control.h"
#include "guests/shim/monitor-calls.h"

#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

static long long boot_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

/*
 * Freezes or thaws the child cgroups of the job's cgroup. The agent uses the freezer of the parent cgroup for
 * its own purposes, and the job runs only when neither level is frozen.
 */
static void set_frozen(struct lease *lease, bool frozen) {
    lease->frozen = frozen;
    monitor_do(frozen ? MONITOR_FREEZE : MONITOR_THAW);
}

static void set_timer(struct lease *lease) {
    struct itimerspec end = {
        .it_value = {.tv_sec = lease->expires_ms / 1000, .tv_nsec = lease->expires_ms % 1000 * 1000000}};
    if (lease->timer == 0) lease->timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    timerfd_settime(lease->timer, TFD_TIMER_ABSTIME, &end, NULL);
}

void lease_handle(struct lease *lease, const struct frame *frame) {
    LeaseRenewal *renewal = UNPACK(lease_renewal, frame);
    if (renewal == NULL) return;
    const long long requested_ms = (long long)renewal->requested_ms, now = boot_ms();
    const long long duration_ms = renewal->duration_ms;
    lease->renew_interval_ms = renewal->renew_interval_ms;
    free_control(renewal);
    if (requested_ms == 0 || !lease->granted)
        /*
         * Request a renewal immediately. The request also tells the home node whether the shim holds the
         * lease.
         */
        lease->next_renewal_ms = now;
    if (requested_ms <= 0 || requested_ms > now || requested_ms + duration_ms <= lease->expires_ms) return;
    lease->granted = true;
    lease->expires_ms = requested_ms + duration_ms;
    set_timer(lease);
    if (lease->frozen && now < lease->expires_ms) set_frozen(lease, false);
}

void lease_enforce(struct lease *lease) {
    uint64_t expirations;
    if (!lease->granted || lease->frozen || boot_ms() < lease->expires_ms) return;
    while (read(lease->timer, &expirations, sizeof expirations) > 0) continue;
    set_frozen(lease, true);
}

void lease_yield_to_dump(struct lease *lease) {
    if (lease->frozen) set_frozen(lease, false);
}

bool lease_outlasts(const struct lease *lease, long long duration_ms) {
    return !lease->granted || boot_ms() + duration_ms < lease->expires_ms;
}

void lease_renew(struct lease *lease, struct connection *connection) {
    long long now = boot_ms();
    if (lease->renew_interval_ms == 0 || now < lease->next_renewal_ms) return;
    lease->next_renewal_ms = now + lease->renew_interval_ms;
    queue_control(connection, FRAME_LEASE,
                  CONTROL(lease_renewal, .requested_ms = (uint64_t)now, .has_is_granted = true,
                          .is_granted = lease->granted));
}

int lease_timeout_ms(const struct lease *lease) {
    long long remaining_ms = lease->next_renewal_ms - boot_ms();
    return lease->renew_interval_ms == 0 ? -1 : remaining_ms < 0 ? 0 : (int)remaining_ms;
}
