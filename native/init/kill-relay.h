/*
 * Answers the kill(2) calls that the guests' seccomp filters report (lib/notify-filter.h). The kernel
 * performs a call whose target is in the guests' PID namespace. The agent performs any other call on the
 * target's node (agent/api/processes/guest-kills.ts), and the calling thread waits for the result.
 *
 * krg-init holds the filters' listeners because no guest outlives krg-init. Once a listener is closed, the
 * reported calls fail with ENOSYS.
 */
#pragma once
#include <poll.h>

/*
 * Listens for the agent on the abstract address in KRG_ADDRESS, and for new filters on the address in
 * KRG_FILTER_ADDRESS. Does nothing if the kernel cannot install the filter, and the agent then requests none.
 */
void start_kill_relay(void);

/* Like poll(2) on `own`, but also returns after serving the relay's descriptors, if the relay has started. */
void poll_with_kill_relay(struct pollfd own, int timeout_ms);
