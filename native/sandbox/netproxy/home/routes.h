/*
 * Reports the home node's IPv4 routes to the remote endpoint of krg-netproxy, so that a guest's socket gets
 * the source address that the home's kernel would choose.
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

#include <stdbool.h>

/*
 * Sends MESSAGE_ROUTES if the routes have changed, or in any case with `is_forced`. `route_socket` is an
 * rtnetlink(7) socket.
 */
void send_routes(int route_socket, bool is_forced);

/* Returns true if the address is the home node's, or if the route lookup fails. */
bool may_be_local_address(int route_socket, const struct address *address);
