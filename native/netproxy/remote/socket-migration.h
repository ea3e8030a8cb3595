/* Programs that leave this host with their connections: what they have not read, and what is on its way to
 * them, goes home before they do. */
#pragma once
#include "netproxy/flows.h"

/* As root, in the node's own network: listens where krg-user-files says who leaves. */
bool open_departure_listener(const char *address);
void watch_departure_listener(int epoll_fd);

/* The home has all that was to be said of a connection, or nobody is passed on to a port any more. */
void handle_departure_ack(struct flow *flow);
void handle_port_departure_ack(struct reader *reader);

/* The home has joined what this unit has brought along, or could not. */
void record_reconnect_error(uint32_t tree_pid, int error);

/* The program has not left. */
void resume_flow(struct flow *flow);

/* Over a new link what was not confirmed is said again. */
void resend_departures(void);

/* Goes on with those that leave. Returns whether there are any. */
bool advance_departures(void);
