/* Commands that the agent of this node runs for whoever types them: starting Node.js takes thirty times as
 * long as most of them. */
#pragma once

/* Runs a command with these arguments, prints what it says and exits with its status. Where the agent does
 * not run it, this process becomes the same in JavaScript (cli/standalone/main.ts). */
_Noreturn void run_command_in_agent(const char *name, char **arguments);
