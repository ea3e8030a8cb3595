/*
 * Finds the connections whose two ends are both guests of this sandbox, in the home endpoint of krg-netproxy.
 * The remote endpoint relays their data without the home node; see sandbox/netproxy/common/tcp-relay.h.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/* Looks for the flow that has the other end of the flow's connection. Call once the flow has its socket. */
void pair_flow(struct flow *flow);

/* Sends MESSAGE_PAIRED for the partners that could not be announced earlier. Call often. */
void announce_pairs(void);

/* Repeats all announcements. Call after the link has reconnected. */
void reannounce_pairs(void);
