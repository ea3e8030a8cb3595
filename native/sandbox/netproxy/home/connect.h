/*
 * Outgoing TCP connections that krg-netproxy's home endpoint makes for guests (processes that run on a remote
 * node), with the user's credentials. A flow is one proxied connection.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/*
 * Starts a non-blocking connect to the flow's remote address, and answers the flow when the result is known.
 * `epoll_fd` is the event loop's descriptor.
 */
void connect_flow(struct flow *flow, int epoll_fd);
