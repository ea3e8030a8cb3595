/*
 * Explains to the user why no agent listens on this machine. The TypeScript commands make the same decision
 * in cli/standalone/connection.ts.
 */
#pragma once
#include <stdbool.h>

/* Returns whether `krgadm init` or `krgadm join` has set up a root agent on this machine. */
bool is_cluster_node(void);

/* Returns a constant message that gives the reason and the next step. */
const char *explain_absent_agent(void);
