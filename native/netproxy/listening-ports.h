/* On which ports programs hear, in a room or at home. */
#pragma once
#include "netproxy/protocol.h"

#include <stddef.h>

/* In the network namespace to ask about. */
bool init_listening_ports(void);

/* Whether more or fewer sockets have a port than at the last call. Cheaper than a list; of one
 * that has taken the place of another it says nothing. */
bool have_ports_changed(void);

/* Fills in those that there are in a room; returns how many. */
size_t list_listening_ports(struct port *ports, size_t max);
