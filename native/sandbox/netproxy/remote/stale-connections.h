/*
 * Aborts the TCP connections that a killed `krg-netproxy remote` has left in a sandbox. Even a connection
 * between two guests depends on the proxy, so a guest that waits for data would wait forever.
 */
#pragma once

/*
 * Aborts the connections in the current network namespace. The guest's calls fail with
 * ECONNABORTED. Needs CAP_NET_ADMIN, and does nothing on a kernel without CONFIG_INET_DIAG_DESTROY.
 */
void abort_stale_connections(void);
