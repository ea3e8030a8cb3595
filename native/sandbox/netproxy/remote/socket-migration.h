/*
 * Socket handover in krg-netproxy's remote endpoint. Before a guest (a migrated process) leaves this node,
 * the unread and in-flight data of its connections is sent to the home endpoint.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/*
 * Listens on the abstract socket through which krg-user-files announces migrating sockets. Call as root, in
 * the node's own network namespace. Returns false on failure.
 */
bool open_departure_listener(const char *address);
void watch_departure_listener(int epoll_fd);

/* Handles the home endpoint's confirmation that all data of a departing connection has arrived. */
void handle_departure_ack(struct flow *flow);
/* Handles the home endpoint's confirmation that forwarding to a departing port has stopped. */
void handle_port_departure_ack(struct reader *reader);

/*
 * Records that the home endpoint could not restore a service connection of the arriving process tree
 * `tree_pid`. A service connection is a Unix socket connected to a service of the home node (services.h). The
 * errno `error` becomes the result for krg-user-files.
 */
void record_reconnect_error(uint32_t tree_pid, int error);

/* Handles MESSAGE_DEPARTURE_CANCELED: resumes relaying, unless a newer departure has started. */
void handle_home_cancellation(struct flow *flow);

/* Call after the link has reconnected, so that unconfirmed departures are sent again. */
void resend_departures(void);

/*
 * Sends pending departures, and replies to the krg-user-files processes whose requests are complete. Returns
 * true while a request is still pending.
 */
bool advance_departures(void);
