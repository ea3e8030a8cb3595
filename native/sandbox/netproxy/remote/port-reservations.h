/*
 * Port reservations of krg-netproxy's remote endpoint. They make bind(2) in a migrated process fail with
 * EADDRINUSE for a port that is in use on the home node, as it would at home.
 */
#pragma once
#include "base/agent/frames.h"

/*
 * Starts the process that holds the reservations, in the current network namespace. Returns false on failure.
 *
 * @param mapped_uid the guests' UID on this node, or 0 for the UID that the home endpoint reports
 */
bool start_port_holder(uint32_t mapped_uid);

/* Requests the list of used ports from the home endpoint, at most every 2 s. */
void request_used_ports(void);

/*
 * Handles MESSAGE_USED_PORTS: passes one chunk of the complete list to the process that holds the
 * reservations.
 */
void handle_used_ports(const struct reader *reader);

/* Makes `id` readable on reservation_socket() as soon as all earlier lists have been applied. */
void confirm_reservations(uint32_t id);

int reservation_socket(void);
