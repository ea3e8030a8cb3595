/*
 * Part of krg-proc-view: recognizes the options that krg answers itself, and reports an option that the
 * wrapped tool does not know as a usage error of the krg command.
 */
#include "base/system/errors.h"
#include "commands/proc-view/view.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MAX_ARGUMENTS = 256 };

bool has_option(char **arguments, const char *option) {
    for (; *arguments != NULL && strcmp(*arguments, "--") != 0; arguments++)
        if (strcmp(*arguments, option) == 0) return true;
    return false;
}

/* Runs `command` without stdout, and stores the first line of its stderr, in English, in `line`. */
static void read_first_error(char **command, char *line, int size) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return;
    pid_t child = fork();
    if (child == 0) {
        dup2(ends[1], STDERR_FILENO);
        dup2(open("/dev/null", O_WRONLY), STDOUT_FILENO);
        setenv("LC_ALL", "C", 1);
        setenv("HOME", "/dev/null", 1); /* top would create its configuration directory */
        unsetenv("XDG_CONFIG_HOME");
        execvp(command[0], command);
        _exit(EXIT_FAILURE);
    }
    close(ends[1]);
    FILE *errors = fdopen(ends[0], "r");
    if (errors == NULL || fgets(line, size, errors) == NULL) line[0] = '\0';
    if (errors != NULL) fclose(errors);
    if (child > 0) waitpid(child, NULL, 0);
}

/*
 * Returns whether the tool complains about an option in the first `count` words of `command`. The options
 * differ between the versions of each tool, so the tool itself checks them. It parses its options in order,
 * and `exit_option` at the end stops the tool before it does any work. `exit_option` is given twice, because
 * an option that lacks its value consumes the first.
 */
static bool has_unknown_option(char **command, size_t count, const char *exit_option) {
    static const char *const complaints[] = {"unrecognized option", "invalid option",
                                             "unknown gnu long option", "unsupported SysV option"};
    char *probe[MAX_ARGUMENTS + 3] = {NULL}, line[200] = "";
    memcpy(probe, command, count * sizeof *command);
    probe[count] = probe[count + 1] = (char *)exit_option;
    read_first_error(probe, line, sizeof line);
    for (size_t i = 0; i < sizeof complaints / sizeof *complaints; i++)
        if (strstr(line, complaints[i]) != NULL) return true;
    return false;
}

void check_options(char **command, const char *exit_option) {
    size_t count = 0;
    bool has_options = false;
    for (; command[count] != NULL && strcmp(command[count], "--") != 0 && count < MAX_ARGUMENTS; count++)
        has_options = has_options || command[count][0] == '-';
    if (!has_options || !has_unknown_option(command, count, exit_option)) return;
    /* ps does not name the option, so find the shortest command line that fails. */
    while (count > 2 && has_unknown_option(command, count - 1, exit_option)) count--;
    die(EXIT_USAGE, "%s has no option %s; see %s --help", command[0], command[count - 1], program_name);
}
