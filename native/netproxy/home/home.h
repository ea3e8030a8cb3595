/*
 * The home endpoint of krg-netproxy, which owns the real sockets of one user's processes that run on one
 * remote node.
 */
#pragma once

/* Runs until the agent (krgd) sends FRAME_SHUTDOWN. */
_Noreturn void run_home(void);
