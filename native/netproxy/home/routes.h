/*
 * Reports the home node's IPv4 routes to the remote endpoint of krg-netproxy, so that a guest's socket gets
 * the source address that the home's kernel would choose.
 */
#pragma once
#include <stdbool.h>

/*
 * Sends MESSAGE_ROUTES if the routes have changed, or in any case with `is_forced`. `route_socket` is an
 * rtnetlink(7) socket. An untrusted node gets no routes, because its guests do not choose the real source.
 */
void send_routes(int route_socket, bool is_forced);
