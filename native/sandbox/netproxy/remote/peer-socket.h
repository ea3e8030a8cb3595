/*
 * Peer sockets of krg-netproxy's remote endpoint. A peer socket is a local TCP socket that impersonates the
 * real peer of a guest (a migrated process).
 */
#pragma once
#include "base/io/byte-queue.h"
#include "sandbox/netproxy/remote/packets.h"

/*
 * Uses TCP_REPAIR to create an established socket, as if the socket had answered the guest's SYN `packet`
 * with make_syn_ack() and `sequence`. Returns the socket, or -1 with errno.
 */
int create_peer_socket(const struct packet *packet, uint32_t sequence);

/*
 * Like create_peer_socket(), for a connection that is already open. `window_scale` is the scale that the
 * guest's former peer had announced. The socket sends nothing, even if closed, until activate_peer_socket().
 */
int continue_peer_socket(const struct packet *packet, uint32_t sequence, int window_scale);

/* Starts a socket from continue_peer_socket(), which first asks the guest for its receive window. */
void activate_peer_socket(int fd);

/*
 * Creates a socket that only occupies the peer's side of the addresses, and sends nothing when closed.
 * Returns the socket, or -1 with errno, for example if a peer socket has these addresses.
 */
int create_placeholder_socket(const struct endpoints *endpoints);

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
