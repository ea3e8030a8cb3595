/* An abstract address where root, and nobody else, may connect. */
#pragma once
#include <stdbool.h>

/* Listens on the abstract address in KRG_ADDRESS, which only the agent knows until then: nobody can be there
 * first; for who may just be ending there it waits. Returns the descriptor or -1 with errno. */
int listen_at_env_address(void);

/* The same at the abstract address of that name. */
int listen_abstract(const char *name);

/* Connects to such an address without ever waiting. Returns the descriptor or -1 with errno. */
int connect_abstract(const char *name);

/* The same where root began to listen, and nobody who has taken its address since. */
int connect_to_root(const char *name);

/* Accepts one connection; -1 if there is none now or the peer is not root. The descriptor is not
 * inherited. */
int accept_root(int listener);
