/* Delivers datagrams between the guests of one sandbox inside the kernel. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Attaches a BPF program to the guests' TUN device. The program turns back each outgoing datagram whose
 * destination is a socket in the sandbox, so the datagram has arrived when send(2) returns, as on a loopback
 * device. `local_mark` is the firewall mark for local delivery. Call as root. Returns false with errno.
 */
bool attach_local_udp_filter(int device, uint32_t local_mark);
