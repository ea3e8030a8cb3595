/*
 * Privilege separation of the shim. At START, the shim splits into two processes:
 *
 * - The relay is a new child without privileges. The relay keeps the connection to the agent, and parses
 *   everything that a user or another node controls: stream frames, STATE, and CRIU's messages and log.
 * - The monitor is the original process, and thus the guest's parent. The monitor stays root with few
 *   capabilities, and performs the operations of monitor-protocol.h for the relay, only on this shim's guest.
 *
 * Each process exits when the other process exits. See docs/design/privilege-separation.md.
 */
#pragma once
#include "guests/shim/main.h"
#include "guests/shim/monitor-protocol.h"

/* Compiles the allowlists of both processes, to keep that work out of the downtime. Returns false after
 * fail(). */
bool prepare_split(void);

/*
 * Splits the shim, and returns only in the relay. Call when CRIU or the launched process has been started,
 * because children would inherit the monitor's restrictions. Returns false after fail(); the caller may then
 * still be privileged, and must not parse frames or CRIU's output.
 */
bool split_shim(struct shim *shim);

/*
 * Validates and performs a request with the monitor's privileges.
 *
 * @returns the descriptor to send to the relay, or -1
 */
int perform_request(struct shim *shim, const struct monitor_request *request, struct monitor_reply *reply);
