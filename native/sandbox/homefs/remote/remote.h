/* `krg-homefs remote`: mounts a home node's files on this node, for one user's migrated processes. */
#pragma once

/* Runs until the agent sends FRAME_SHUTDOWN. The mount ends with the process. */
_Noreturn void run_remote(void);
