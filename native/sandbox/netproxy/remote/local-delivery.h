/*
 * Delivers packets between the guests of one sandbox inside the kernel. BPF programs on the guests' TUN
 * device turn such packets back, so a packet has arrived when the sender's system call returns, as on a
 * loopback device. Call both functions as root. Both return false with errno.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Turns back each outgoing datagram whose destination is a socket in the sandbox. `local_mark` is the
 * firewall mark for local delivery.
 */
bool attach_local_udp_filter(int device, uint32_t local_mark);

/*
 * Turns back the segments of direct connections (direct-connections.h). These are the IPv4 segments without
 * SYN for a local destination, for whose addresses no peer socket exists in either direction. Creating a peer
 * socket therefore diverts a connection to the TUN device. `peer_namespace` is the ID of the peer sockets'
 * network namespace.
 */
bool attach_local_tcp_filter(int device, int32_t peer_namespace);
