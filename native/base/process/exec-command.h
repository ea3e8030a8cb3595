/*
 * Executes commands with a shell's conventions for PATH search and exit codes, and locates and runs the
 * Node.js scripts of the installed krg package.
 */
#pragma once
#include <stddef.h>

/*
 * Executes `command`, searching PATH. On failure, prints an error and exits with 127 (not found) or 126 (not
 * executable).
 */
_Noreturn void exec_or_die(char **command);

/*
 * Executes `file` with the argument list `command`, without searching PATH. On failure, prints an error and
 * exits with 127 (not found) or 126 (not executable). Also fails if `file` is the calling program, which
 * would take the arguments of `command` for its own.
 */
_Noreturn void exec_file_or_die(const char *file, char **command);

/*
 * Executes Node.js on the script `name`, which is relative to the package root (for example
 * dist/cli/standalone/main.js), with `arguments`.
 */
_Noreturn void exec_package_script(const char *name, char **arguments);

/*
 * Stores in `path` the absolute path of `name`, which is relative to the package root. Assumes that the
 * running executable is native/build/PROGRAM in the package.
 */
void package_file_path(char *path, size_t size, const char *name);

/* Keeps Node.js from opening its debugger. See proto/inspector-signal.ts. */
#define NO_INSPECTOR_FLAG "--inspect-port=[ff00::]:0"
