/* Ports of the home that are its own: a program of the room hears that they are taken, as it would there. */
#pragma once
#include "lib/frames.h"

/* Starts who has them, in the present network namespace. */
bool start_port_holder(void);

/* Asks the home now and then which there are. */
void request_used_ports(void);

/* These are all now. */
void handle_used_ports(const struct reader *reader);
