/*
 * Listening TCP ports and UDP ports that krg-netproxy's home endpoint holds for guests (processes that run on
 * a remote node), with the user's credentials.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

void init_ports(int epoll_fd);

/*
 * Handles MESSAGE_PORTS, the complete list of the guests' ports. Binds the new ports, releases the unlisted
 * ports unless they are paused or were just adopted, and replies with the ports that are now held.
 */
void handle_port_list(uint32_t sequence, struct reader *reader);

/* Accepts the waiting connections on the guests' TCP port `number`, which is in network byte order. */
void accept_on_port(uint16_t number);

/* Sends MESSAGE_PORTS_ADOPTED for all ports adopted so far. Call again after the link has reconnected. */
void announce_adopted_ports(void);

/* Handles the remote endpoint's reply to MESSAGE_PORTS_ADOPTED. */
void confirm_adopted_ports(uint32_t adoption);

/* Sends the ports that other processes use on the home node. Guests must not be able to bind these ports. */
void send_used_ports(void);

/* Like send_used_ports(), but sends nothing if the list is unchanged. */
void send_changed_used_ports(void);

/*
 * Sends the list of used ports if it has changed. Call this often: a user who stops a service at home may
 * immediately start it on the remote node.
 */
void poll_used_ports(void);

/*
 * Takes ownership of a listening or UDP socket of the process tree `tree_pid`, which is migrating to the
 * remote node. Forwarding starts in finish_port_migration(). Returns 0 or an errno.
 */
int adopt_port(uint32_t tree_pid, int fd);

/*
 * Handles MESSAGE_PORT_DEPARTURE: pauses forwarding on a port whose guest is leaving the remote node, or
 * resumes forwarding if the departure is canceled.
 */
void handle_port_departure(struct reader *reader);

/*
 * Sends the port sockets of a departing process tree over the Unix socket `to`, for their next owner. Returns
 * false if a send fails.
 */
bool send_tree_ports(int to, uint32_t tree_pid);

/*
 * Applies the outcome of a migration to the paused ports of the tree `tree_pid` (0: all trees). Forwarding
 * resumes if the tree now runs on this endpoint's remote node; otherwise the sockets are closed.
 */
void finish_port_migration(uint32_t tree_pid, bool is_on_remote);

/*
 * Handles MESSAGE_DATAGRAM: sends a guest's UDP datagram, from the guest's own source port if that port is
 * free at home.
 */
void send_datagram(struct reader *reader);
