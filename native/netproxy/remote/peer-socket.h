/*
 * Peer sockets of krg-netproxy's remote endpoint. A peer socket is a local TCP socket that impersonates the
 * real peer of a guest (a migrated process).
 */
#pragma once
#include "lib/byte-queue.h"
#include "netproxy/remote/packets.h"

/*
 * Uses TCP_REPAIR to create an established socket, as if the socket had answered the guest's SYN `packet`
 * with make_syn_ack() and `sequence`. Returns the socket, or -1 with errno.
 */
int create_peer_socket(const struct packet *packet, uint32_t sequence);

/*
 * Starts a non-blocking connect from the real client's address to the guest's listening socket. Returns the
 * socket, or -1 with errno.
 */
int connect_peer_socket(const struct endpoints *endpoints);

/*
 * Turns off TCP_QUICKACK, so that acknowledgments accompany response data. Call only after the socket is
 * connected. An earlier call would delay the handshake's final ACK, so the server would see the new client
 * 200 ms late.
 */
bool enable_delayed_acks(int fd);

/*
 * Appends the last `size` bytes of the peer socket's send queue to `to`. These are the bytes for which the
 * guest's socket had no buffer space.
 */
void append_unacknowledged(int fd, size_t size, struct ring *to);
