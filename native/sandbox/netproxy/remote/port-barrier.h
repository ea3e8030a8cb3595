/* Answers the requests of sandbox/common/port-barrier.h, in the remote endpoint of krg-netproxy. */
#pragma once
#include <stdbool.h>

/* Binds the socket. Call as root, in the sandbox's network namespace. Returns false on failure. */
bool open_barrier_socket(void);

/* `flush_packets` forwards the packets that the guests have sent so far. */
void watch_barrier_socket(int epoll_fd, void (*flush_packets)(void));

/* Replies to the requests whose report the home endpoint has confirmed, or to all if the link is down. */
void answer_barrier_requests(void);

/* Revokes all leases. Call before reporting a port. */
void revoke_idle_leases(void);
