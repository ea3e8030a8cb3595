/*
 * Helpers for the query handlers of krg-user-files: read a query's arguments from standard input, and run a
 * handler in a child process. See queries.c for the query format.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

const char *next_arg(void) {
    static char *arg;
    static size_t size;
    ssize_t length = getdelim(&arg, &size, '\0', stdin);
    return length <= 1 ? NULL : arg;
}

char **read_args(size_t *count) {
    char **args = calloc(1, sizeof *args);
    const char *arg;
    for (*count = 0; args != NULL && (arg = next_arg()) != NULL; args[*count] = NULL) {
        args[(*count)++] = strdup(arg);
        args = reallocarray(args, *count + 1, sizeof *args);
    }
    if (args == NULL) die(EXIT_REFUSED, "out of memory");
    return args;
}

bool fork_and_wait(int *status) {
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL); /* if the agent kills a hung parent, the child dies too */
        return true;
    }
    *status = -1;
    while (child > 0 && waitpid(child, status, 0) < 0 && errno == EINTR) continue;
    return false;
}
