/* The home's end: sockets for one user's programs on one host. */
#pragma once

/* Runs until the agent says END. */
_Noreturn void run_home(void);
