/*
 * `krg-homefs home`: the file server that serves this node's files to one user's migrated processes on one
 * remote node.
 */
#pragma once

/* Runs the server until the agent sends FRAME_SHUTDOWN. */
_Noreturn void run_home(void);
