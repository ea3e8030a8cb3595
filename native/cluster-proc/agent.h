/* Asks this node's agent for views and single files (agent/api/procfs/server.ts). */
#pragma once
#include <stddef.h>

/* The connection to the agent; -1 with errno. */
int view_connect(void);

/* Asks a question, a line without its end. Returns the answer, to be freed, or NULL with errno when it did
 * not come within the limit. */
char *view_request(int connection, const char *request, size_t *size);
