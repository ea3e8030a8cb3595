/*
 * Restrictions of krg-netproxy's home endpoint for a sandbox that an untrusted node controls. Services trust
 * clients on the same machine, and clients trust the services on its ports. A restricted sandbox therefore
 * reaches only other machines: no address, port or Unix socket of the home node. The filter also applies to
 * the connections that a process brings along. The home's containers and virtual machines, and the metadata
 * services of clouds, count as part of the home node. broker.h enforces the filter.
 *
 * The one exception is port 53 of the name servers in /etc/resolv.conf. A local resolver, such as that of
 * systemd, is often the only way to resolve names.
 */
#pragma once
#include "netproxy/protocol.h"

#include <stdbool.h>

/*
 * Call before the system calls are restricted. `cluster_device` names the network device that leads to the
 * other nodes, or is NULL. Returns false after fail().
 */
bool restrict_network(const char *cluster_device);

/* Opens the socket for route lookups, which processes must not share. Returns false after fail(). */
bool open_route_socket(void);

bool is_network_restricted(void);

/* Whether the sandbox must not exchange packets with `remote`. Always false without restrict_network(). */
bool is_address_blocked(const struct address *remote);

/* Returns true if the address is the home node's, or if the route lookup fails. Needs open_route_socket(). */
bool may_be_local_address(const struct address *address);
