/*
 * `krg-pages serve`, which the agent (krgd) starts on the source node of a migration. It sends CRIU's image
 * files to the target node, and then the memory of the frozen process tree as the target requests it.
 */
#pragma once
#include "lib/agent-connection.h"
#include "pages/link.h"

/* Runs until the agent sends FRAME_SHUTDOWN, a fatal error occurs, or a wait for the agent times out. */
_Noreturn void serve_run(void);
