/* The host's end: the network of the programs in a room. */
#pragma once

/* Runs until the agent says END. */
_Noreturn void run_remote(void);
