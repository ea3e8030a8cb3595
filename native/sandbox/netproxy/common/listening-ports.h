/*
 * Discovers for krg-netproxy which ports are bound, either on the home node or in a sandbox (the namespaces
 * in which migrated processes run on a remote node).
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

#include <stddef.h>

/* Call inside the network namespace to be inspected. Returns false if sock_diag(7) is unavailable. */
bool init_listening_ports(void);

/*
 * Returns true if the number of sockets with a port has changed since the last call. This check is cheaper
 * than listing the ports, but misses a socket that has replaced another.
 */
bool have_ports_changed(void);

/* Lists the sandbox's listening TCP ports and bound UDP ports, up to `max`. Returns the count. */
size_t list_listening_ports(struct port *ports, size_t max);

/*
 * Aborts the sandbox's unconnected sockets on `port`. A TCP socket stops listening, so accept(2) fails with
 * EINVAL. The next call on a UDP socket fails with ECONNABORTED. Needs CAP_NET_ADMIN, and does nothing on a
 * kernel without CONFIG_INET_DIAG_DESTROY.
 */
void abort_port(const struct port *port);

/* Returns the number of UDP sockets that the last listing found, including the port reservations. */
long listed_udp_sockets(void);

/* Looking up more sockets than this one by one takes longer than listing the ports. */
enum { MAX_LOOKUPS = 32 };

/*
 * Returns true only if list_listening_ports() would return the same ports as in its last call. A listing
 * scans the kernel's hash tables. This faster check verifies that every listed socket still exists, and that
 * these sockets and the distinct TCP `connections` account for all sockets that the kernel counts.
 */
bool is_listing_current(const struct endpoints *connections, size_t count);
