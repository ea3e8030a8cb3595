/* Sockets in the room's /run that stand for those of the home's services. */
#pragma once
#include "netproxy/flows.h"
#include "netproxy/service-names.h"

/* As root: this process goes to the room's /run. `room`: the process that holds the room. */
void init_services(long sandbox_pid);

/* Asks the home now and then which there are. Returns whether it has answered once, or there is no /run. */
bool poll_services(int epoll_fd);

/* What it has answered. */
void handle_service_list(struct reader *reader);

/* As root, in the room's network: where connections that programs bring along are joined to their new
 * sockets. */
bool open_reconnect_listener(void);

/* A program of this `unit` had a connection to a service, by this `number` on the last host. This is its
 * socket here, which is taken over and is not connected yet. Returns 0, or an errno. */
int reconnect_service(uint32_t tree_pid, uint32_t number, int fd);

/* The home has connected the program, or could not. */
void handle_service_opened(struct flow *flow, int error);

/* The home's log has taken one more message, or all that this end will hear of. */
void acknowledge_log_messages(bool all);
