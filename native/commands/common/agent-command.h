/*
 * Runs command-line tools such as krgadm and migrate inside the local agent (krgd), because starting Node.js
 * takes thirty times as long as most of these commands.
 */
#pragma once

/*
 * Runs the command `name`, prints its output and exits with its status. If the agent is unavailable or
 * declines, this process executes the standalone implementation (cli/standalone/main.ts) instead.
 */
_Noreturn void run_command_in_agent(const char *name, char **arguments);

/* Executes the standalone implementation (cli/standalone/main.ts) of the command `name`. */
_Noreturn void exec_standalone(const char *name, char **arguments);
