/* The sockets at which the agent of this node answers everybody. */
#pragma once
#include <stddef.h>

/* Connects to a socket in /run/krg, which is root's: nobody else can take an agent's place. Whatever is sent
 * or received then fails after so many seconds. -1 with errno when nobody listens. */
int connect_to_agent(const char *name, int timeout_s);
