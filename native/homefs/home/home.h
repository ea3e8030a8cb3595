/* The home's end of a room: serves the files of this node to one user's programs on one host. */
#pragma once

/* Runs until the agent says END. */
_Noreturn void run_home(void);
