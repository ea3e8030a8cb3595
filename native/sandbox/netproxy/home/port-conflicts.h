/*
 * Port conflicts in krg-netproxy's home endpoint. A guest's bind(2) succeeds on the remote node before the
 * home endpoint binds the real port, which another user may hold. The port reservations make such a conflict
 * rare, but can be stale or incomplete. This module keeps the guests' traffic for such a port away from other
 * users, and decides when the guest's socket must fail. See docs/design/network-proxy.md.
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

#include <sys/types.h>

/* Call before the allowlist is installed. Returns false after fail(). */
bool init_port_conflicts(void);

/* Starts a new list of the guests' ports. Ends the transient conflicts that are not recorded again. */
void start_conflict_list(void);

/*
 * Records that a guest holds `port`, which this endpoint could not bind. Returns true if the port is lost.
 *
 * @param is_client the socket works without the real port, and so never loses the port
 */
bool record_conflict(const struct port *port, bool is_client);

/*
 * Records the owner of a socket that has left this endpoint with its process tree. The tree's old copy can
 * stay in the list for a moment, and the socket is no rival, even if root has created the socket for the
 * user.
 */
void record_departed_socket(const struct port *port, uid_t owner);

/*
 * Returns true if a guest has bound the port of `destination` on the home node, but the traffic
 * would not reach a socket of the guest's user.
 */
bool is_misdirected(uint8_t protocol, const struct address *destination);
