/* Ports on which programs away hear: held here for them, with the rights of their user. */
#pragma once
#include "netproxy/flows.h"

void init_ports(int epoll_fd);

/* These are all on which they hear now. Says which of them are held. */
void handle_port_list(struct reader *reader);

/* Says which ports others have here: no program away can have them. */
void send_used_ports(void);

/* The same if there are others than were said last. To be called often: who has ended a service here may
 * start it there at once. */
void poll_used_ports(void);

/* A program of this unit comes to the host and hears there by this socket, which is taken over. Returns 0, or
 * an errno. */
int adopt_port(uint32_t tree_pid, int fd);

/* A program leaves the host: nobody is passed on to it there any more. Or it does not, after all. */
void handle_port_departure(struct reader *reader);

/* Sends those of a unit that leaves to whoever has them next. */
bool send_tree_ports(int to, uint32_t tree_pid);

/* As settle_unit(). */
void finish_port_migration(uint32_t tree_pid, bool is_on_remote);

/* A program sends a datagram; from the port that it has there, if that is free. */
void send_datagram(struct reader *reader);
