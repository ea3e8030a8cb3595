/* The host's end of a room: mounts the files of a home for one user's programs. */
#pragma once

/* Runs until the agent says END, and the mount with it. */
_Noreturn void run_remote(void);
