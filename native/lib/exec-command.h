/* Becoming a command as a shell would. */
#pragma once
#include <stddef.h>

/* Executes argv; without success one sentence and exit 127 (not found) or 126 (not executable). */
_Noreturn void exec_or_die(char **command);

/* The same for a file that need not be looked for. */
_Noreturn void exec_file_or_die(const char *file, char **command);

/* Executes a program of the package that is written for Node.js, such as dist/cli/processes/krgps-main.js,
 * with these arguments. */
_Noreturn void exec_package_script(const char *name, char **arguments);

/* The path of a file of the package, of which the running program is native/build/PROGRAM. */
void package_file_path(char *path, size_t size, const char *name);
