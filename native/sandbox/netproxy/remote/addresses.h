/*
 * Adds the home node's new IP addresses and its routes to the sandbox, in the remote endpoint of
 * krg-netproxy. A helper process makes the changes, so that the endpoint has no access to rtnetlink(7).
 */
#pragma once
#include "base/agent/frames.h"

/* Starts the helper for the current network namespace and its TUN device. Returns false on failure. */
bool start_address_helper(int device);

/* Returns the socket to the helper. */
int address_helper_socket(void);

/* Handles MESSAGE_ADDRESSES. Addresses are never removed, because connections may still use them. */
void handle_addresses(const struct reader *reader);

/* Handles MESSAGE_ROUTES. Every route leads into the TUN device, and only selects the source address. */
void handle_routes(const struct reader *reader);
