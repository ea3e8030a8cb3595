/* Unix sockets in the home's /run, on which its services hear: databases, D-Bus, the system's log. */
#pragma once
#include "netproxy/flows.h"
#include "netproxy/service-names.h"

/* Says which there are. */
void send_service_list(void);

/* Connects a program away with the one of this name; it is told when there is none. */
void connect_service(struct flow *flow, struct reader *name);

/* For run_loop(): those that had no room for another connection may have some now. */
int retry_service_connections(void);

void init_log_forwarding(int epoll_fd);

/* Passes on what a program has written to the system's log, and says so: until then the host keeps what
 * follows. */
void forward_log_message(const struct reader *text);
