/* Connects to the public Unix sockets in /run/krg, on which the local agent (krgd) serves all users. */
#pragma once
#include <stddef.h>

/*
 * Connects to /run/krg/`name`. Root owns that directory, so no other user can impersonate the agent. Sends
 * and receives on the socket time out after `timeout_s` seconds. Returns the socket, or -1 with errno.
 */
int connect_to_agent(const char *name, int timeout_s);
