/*
 * Reads and writes the TCP socket of a flow in krg-netproxy. Relays urgent data, and implements the bypass.
 *
 * A connection between two guests of one sandbox consists of two flows, which are "partners". The home node
 * has the real connection, so that either guest can migrate. The remote endpoint nevertheless copies the data
 * directly from one flow's socket to the other's. Such bytes are neither buffered nor numbered, so the flows
 * can return to the path through the home node at any moment. A direct connection
 * (remote/direct-connections.h) needs the bypass only after it has been diverted.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

extern const struct channel_operations tcp_operations;

/* Returns true while an urgent byte is in one of the flow's buffers. */
bool has_urgent_data(const struct flow *flow);

/* Handles MESSAGE_PAIRED in the remote endpoint. */
void handle_paired(struct flow *flow, struct reader *reader);

/* Returns true if the flow's partner has stopped reading until the flow's socket is writable. */
bool is_awaited_by_partner(const struct flow *flow);

/* Resumes reading from the flow's socket, if the bypass had stopped. `flow` may be NULL. */
void end_bypass_wait(struct flow *flow);

/* Resumes reading in both partners if the bypass is no longer possible. Call after a flow's state changes. */
void check_bypass(struct flow *flow);

/* Separates the flow from its partner, if any. */
void unpair_flow(struct flow *flow);
