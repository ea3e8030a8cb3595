/* Connections that programs away want: made here, with the rights of their user. */
#pragma once
#include "netproxy/flows.h"

/* `epoll` is where to wait. */
void connect_flow(struct flow *flow, int epoll_fd);

/* The flow's socket connects already. */
void await_connection(struct flow *flow, int epoll_fd);
