/* Counts the TCP and UDP sockets of a network namespace, at a fraction of the cost of listing them. */
#pragma once
#include <stdbool.h>

/* The open files /proc/net/sockstat and sockstat6. */
struct socket_counters {
    int fds[2];
};

/* The numbers of IPv4 and IPv6 sockets that listen or are connected (TCP), and that have a port (UDP). */
struct socket_counts {
    long tcp, udp;
};

/* Opens the counters of the calling thread's network namespace. */
struct socket_counters open_socket_counters(void);

/* Returns false if the counters cannot be read. */
bool count_sockets(const struct socket_counters *counters, struct socket_counts *counts);
