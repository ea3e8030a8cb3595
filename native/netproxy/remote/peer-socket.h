/* The far ends of connections: sockets that stand for who a program talks to. */
#pragma once
#include "lib/byte-queue.h"
#include "netproxy/remote/packets.h"

/* One that has answered `packet` with make_syn_ack(`sequence`); -1 with errno. */
int create_peer_socket(const struct packet *packet, uint32_t sequence);

/* One that connects, from the address of who wants to be connected, to the program that listens; -1 with
 * errno. */
int connect_peer_socket(const struct endpoints *endpoints);

/* What comes is acknowledged with the answer. Not before it is connected: a server hears of who has called
 * with the acknowledgement, and would greet him a fifth of a second late. */
bool enable_delayed_acks(int fd);

/* Appends the last `size` bytes that it has sent: the program's socket has had no room for them. */
void append_unacknowledged(int fd, size_t size, struct ring *to);
