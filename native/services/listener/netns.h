/* Moves krg-listener into another network namespace for the duration of one operation. */
#pragma once
#include <stdbool.h>

/* Enters the namespace, and closes the descriptor `netns`. Returns false on failure, or if `netns` is -1. */
bool enter_netns(int netns);

/* Returns to the agent's namespace. Exits on failure, so that the agent starts a new krg-listener. */
void leave_netns(void);
