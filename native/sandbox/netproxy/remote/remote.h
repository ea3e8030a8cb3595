/*
 * The remote endpoint of krg-netproxy, which provides the home node's network to one user's migrated
 * processes on a remote node.
 */
#pragma once

/* Runs until the agent (krgd) sends FRAME_SHUTDOWN. */
_Noreturn void run_remote(void);
