/*
 * The home endpoint of krg-netproxy, which owns the real sockets of one user's processes that run on one
 * remote node.
 */
#pragma once

/* Runs the endpoint. The process exits after the agent (krgd) has sent FRAME_SHUTDOWN. */
_Noreturn void run_home(void);
