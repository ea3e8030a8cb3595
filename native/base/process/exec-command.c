/*
 * Executes commands with a shell's conventions for PATH search and exit codes, and locates and runs the
 * Node.js scripts of the installed krg package.
 */
#include "base/process/exec-command.h"

#include "base/system/errors.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { EXIT_NOT_EXECUTABLE = 126, EXIT_NOT_FOUND = 127 };

void exec_file_or_die(const char *file, char **command) {
    struct stat target, self;
    if (stat(file, &target) == 0 && stat("/proc/self/exe", &self) == 0 && target.st_dev == self.st_dev &&
        target.st_ino == self.st_ino)
        die(EXIT_NOT_EXECUTABLE,
            "%s leads through /proc/self/exe, which no longer names the program. Run the program by its own path, or without DISTANT_FORK.",
            file);
    execv(file, command);
    if (errno == ENOENT) die(EXIT_NOT_FOUND, "%s: command not found", file);
    die(EXIT_NOT_EXECUTABLE, "%s: %m", file);
}

void exec_or_die(char **command) {
    execvp(command[0], command);
    if (errno == ENOENT) die(EXIT_NOT_FOUND, "%s: command not found", command[0]);
    die(EXIT_NOT_EXECUTABLE, "%s: %m", command[0]);
}

void package_file_path(char *path, size_t size, const char *name) {
    char self[4096];
    ssize_t length = readlink("/proc/self/exe", self, sizeof self - 1);
    if (length <= 0) die(EXIT_REFUSED, "cannot locate the krg installation: %m");
    self[length] = '\0';
    snprintf(path, size, "%s/%s", dirname(dirname(dirname(self))), name);
}

/* Prefers the Node.js binary that krg's Debian package bundles, and falls back to `node` in PATH. */
void exec_package_script(const char *name, char **arguments) {
    static char bundled_node[4200];
    char script[4200];
    size_t count = 0;
    while (arguments[count] != NULL) count++;
    char **command = calloc(count + 4, sizeof *command);
    if (command == NULL) die(EXIT_REFUSED, "cannot allocate a buffer: %m");
    package_file_path(script, sizeof script, name);
    package_file_path(bundled_node, sizeof bundled_node, "node");
    command[0] = access(bundled_node, X_OK) == 0 ? bundled_node : "node";
    command[1] = NO_INSPECTOR_FLAG;
    command[2] = script;
    memcpy(command + 3, arguments, count * sizeof *command);
    exec_or_die(command);
}
