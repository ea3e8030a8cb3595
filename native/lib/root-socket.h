/*
 * Abstract Unix sockets, with optional checks that the other end is root. The agent (krgd) controls krg's C
 * daemons through these sockets.
 */
#pragma once
#include <stdbool.h>

/*
 * Listens on the abstract address in KRG_ADDRESS. Waits briefly if an exiting predecessor still holds the
 * address. Returns the descriptor, or -1 with errno.
 */
int listen_at_env_address(void);

/* Listens on the abstract address `name`. Returns the descriptor, or -1 with errno. */
int listen_abstract(const char *name);

/* Connects to the abstract address `name` without blocking. Returns the descriptor, or -1 with errno. */
int connect_abstract(const char *name);

/*
 * Like connect_abstract(), but fails with ECONNREFUSED unless the listener was root when it called listen().
 * This rejects another user who has taken over the address.
 */
int connect_to_root(const char *name);

/*
 * Accepts one connection, non-blocking and close-on-exec. Returns -1 if no connection is waiting or the peer
 * is not root.
 */
int accept_root(int listener);
