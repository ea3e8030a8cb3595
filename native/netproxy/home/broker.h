/*
 * The calls that name a destination, in krg-netproxy's home endpoint. A restricted endpoint parses an
 * untrusted node's messages, so its seccomp filter denies these calls. The endpoint passes the socket to a
 * broker process instead. The broker reads only a fixed-size request, applies the address filter, and makes
 * the call.
 */
#pragma once
#include "netproxy/protocol.h"

#include <stdbool.h>

/*
 * Forks the broker, which exits when this process does. Call after restrict_network(), and before the system
 * calls are restricted. Returns false after fail().
 */
bool start_broker(void);

/* Connects a non-blocking socket. Returns 0 or an errno, which is ECONNREFUSED for a blocked address. */
int connect_to_address(int fd, const struct address *remote);

/* Sends a datagram without blocking. Returns 0 or an errno, which is EHOSTUNREACH for a blocked address. */
int send_to_address(int fd, const struct address *remote, const void *bytes, size_t size);
