/*
 * Socket handover in krg-netproxy's home endpoint, for process trees that migrate to or from the remote node
 * that this endpoint serves. The real sockets never leave the home node; only the process that holds them
 * changes. Until the migration's outcome is known, both the old and the new holder keep the socket and can
 * continue. A flow is one proxied connection.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/*
 * Listens on the abstract socket through which krg-user-files delivers and collects migrating sockets. Call
 * as root. Returns false on failure.
 */
bool open_migration_listener(const char *address);
void watch_migration_listener(int epoll_fd);

/*
 * Matches a connect request from a restored process with the connection that the process had before
 * migrating. Returns false if no socket that was handed over to this endpoint has the flow's addresses.
 */
bool claim_socket(struct flow *flow);

/* Handles MESSAGE_UNREAD: stores data that a departing process has not read. */
void handle_unread(struct flow *flow, struct reader *reader);
/*
 * Handles MESSAGE_DEPARTURE: if all data that the departing process wrote has arrived, pauses the flow and
 * confirms the departure.
 */
void handle_departure(struct flow *flow, struct reader *reader);

/* Handles MESSAGE_DEPARTURE_CANCELED: the remote endpoint has aborted the departure. */
void handle_departure_canceled(struct flow *flow);

/*
 * Applies the final outcome of a migration to the sockets of the process tree with root PID `tree_pid` (0:
 * all trees). `is_on_remote` is true if the tree now runs on this endpoint's remote node.
 */
void finish_tree_migration(uint32_t tree_pid, bool is_on_remote);
