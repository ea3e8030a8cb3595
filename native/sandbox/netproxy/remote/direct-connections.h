/*
 * Direct connections of krg-netproxy's remote endpoint. A direct connection joins two guest sockets of one
 * sandbox inside the kernel, without peer sockets. Data, EOF and resets then arrive before the sender's
 * system call returns, as on a loopback device.
 *
 * The home endpoint makes the real connection as for any other two guests, and does not know the difference.
 * The two flows stay idle and have no sockets here. They reserve the addresses on the home node, and take
 * over the traffic when either end migrates. See docs/design/network-proxy.md.
 */
#pragma once
#include "sandbox/netproxy/remote/namespace.h"
#include "sandbox/netproxy/remote/packets.h"

/*
 * Enables direct connections. Call only if attach_local_tcp_filter() has succeeded. `diag_fd` is a sock_diag
 * socket of the guests' namespace.
 */
void enable_direct_connections(const struct network *guests, const struct network *peers, int diag_fd);

/*
 * Handles a flow that the home endpoint has accepted for a guest's port. If the client is a guest of this
 * sandbox, answers both flows, delivers the client's SYN to the listening socket, and returns true.
 */
bool connect_directly(struct flow *server);

/* Delivers the SYN-ACK of a direct connection. Returns false if `packet` belongs to another connection. */
bool deliver_direct_syn_ack(const struct packet *packet);

/*
 * Handles a SYN that has the addresses of the direct flow: the listener had dropped the first SYN, or a new
 * connection reuses the addresses. Ends both flows and returns true, unless the SYN is a late duplicate.
 */
bool end_superseded_connection(struct flow *flow);

/* Ends the flows of the direct connections that both guests have closed. */
void end_closed_connections(void);

/* Calls end_closed_connections() at a rate that falls with the number of connections. Call periodically. */
void poll_direct_connections(void);

/*
 * Turns a direct connection into two ordinary flows, unnoticed by the guests. The guest of `flow` is frozen;
 * the other guest may be running or may have closed its socket. Returns 0, or an errno if the connection
 * stays direct.
 */
int divert_connection(struct flow *flow);

/* Returns the number of data bytes that a TCP socket has received, without the FIN. */
uint64_t received_data_bytes(int socket);
