/*
 * Runs a socket guard (lib/socket-guard.h) for each connection to a user, and disposes of the
 * connection afterwards without blocking. Used only before Linux 6.16.
 */
#pragma once
#include <poll.h>

/* Call once before guard_connection(), and before krg-listener installs its own allowlist. */
void prepare_guards(void);

/* Takes ownership of the connection, starts its guard, and returns the socket for the agent. */
int guard_connection(int connection);

/* Cleans up after exited children, and then waits like poll(2). A child's exit causes EINTR. */
int poll_and_reap(struct pollfd *pollfds, nfds_t count);
