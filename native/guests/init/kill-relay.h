/*
 * Answers the kill(2) calls that the guests' seccomp filters report (guests/common/notify-filter.h). The
 * kernel performs a call whose target is in the guests' PID namespace. The agent performs any other call on
 * the target's node (agent/api/processes/guest-kills.ts), and the calling thread waits for the result.
 *
 * The same filters can report flock(2). The relay passes those calls to flock-worker.h. Each round of the
 * loop receives one call per filter, so a flood from one tree cannot starve another tree.
 *
 * krg-init holds the filters' listeners because no guest outlives krg-init. Once a listener is closed, the
 * reported calls fail with ENOSYS.
 */
#pragma once
#include <poll.h>
#include <stdbool.h>

/*
 * Listens for the agent on the abstract address in KRG_ADDRESS, and for new filters on the address in
 * KRG_FILTER_ADDRESS. Returns false if the kernel cannot install the filter, and the agent then requests
 * none.
 */
bool start_kill_relay(void);

/* Like poll(2) on `own`, but also returns after serving the relay's descriptors, if the relay has started. */
void poll_with_kill_relay(struct pollfd own, int timeout_ms);
