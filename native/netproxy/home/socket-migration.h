/* Sockets of programs that come to the host or leave it: they stay at home, and what changes is who has
 * them. Until it is decided where a program goes on, both sides could. */
#pragma once
#include "netproxy/flows.h"

/* As root: listens where krg-user-files says what moves. */
bool open_migration_listener(const char *address);
void watch_migration_listener(int epoll_fd);

/* A program that has come wants to be connected as it was. False: nobody was so. */
bool claim_socket(struct flow *flow);

/* What a program that leaves had not read, and that it is no more in the way of what it has written. */
void handle_unread(struct flow *flow, struct reader *reader);
void handle_departure(struct flow *flow, struct reader *reader);

/* The host has given it up. */
void handle_departure_canceled(struct flow *flow);

/* Whether the unit with this PID is on the host now, for good. Unit 0: all of them. */
void finish_tree_migration(uint32_t tree_pid, bool is_on_remote);
